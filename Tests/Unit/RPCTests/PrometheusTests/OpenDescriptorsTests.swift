import Testing

@testable import HoldfastWire

@Test("open files are counted if the kernel does not report their number")
func openDescriptorsOfOldKernel() throws {
    // Like `/proc/self/fd` before Linux 6.2, this directory has an entry for each descriptor, and the size 0.
    let descriptors = OpenDescriptors(directory: "/proc/self/fdinfo")
    let count = try #require(descriptors.count(now: .zero))
    #expect(count >= 3)
    #expect(descriptors.count(now: .seconds(9)) == count)
    #expect(OpenDescriptors(directory: "/missing").count(now: .zero) == nil)
}
