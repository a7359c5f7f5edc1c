#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// The seconds since 1970, by the system's clock.
package var currentUnixTime: Double { Date().timeIntervalSince1970 }
