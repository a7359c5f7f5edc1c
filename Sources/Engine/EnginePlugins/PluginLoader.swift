package import DependencyEngine
import Glibc
import HoldfastCCrash
import HoldfastUtilities
package import Logging

/// Loads shared objects. Before any code of a plugin runs, its file is checked. A rejected plugin does not
/// affect the others.
///
/// Loading runs the initialisers and the entry point of each plugin on the current
/// thread. Plugins are never unloaded.
package struct PluginLoader: Sendable {
    /// The program that loads the plugins.
    package let host: PluginHost
    private let logger: Logger
    /// The checksum and the private copy of each file that was loaded.
    private let copies = Locked<[String: (checksum: UInt64, path: String)]>([:])

    /// The maximum size of a plugin's file, in bytes.
    package static let largestFile = 256 << 20

    /// - Parameter host: the program for which the plugins must have been built.
    package init(host: PluginHost, logger: Logger) {
        self.host = host
        self.logger = logger
    }

    /// Whether code from a file with this name is in the process.
    package func hasLoaded(_ name: String) -> Bool { self.copies.withLock { $0[name] != nil } }

    /// Loads one plugin, and returns its main type.
    package func load(_ file: PluginFile) throws(PluginRejection) -> any EnginePlugin.Type {
        try attributingCrashes(to: file.name) {
            Result { () throws(PluginFileError) in try self.plugin(in: self.open(file)) }
        }.mapError { PluginRejection(plugin: file.name, reason: $0.reason) }.get()
    }

    /// Loads a private copy of the file. The process would crash if somebody overwrote a file that it has loaded.
    private func open(_ file: PluginFile) throws(PluginFileError) -> SharedObject {
        let bytes = ElfBytes(file.bytes)
        if let reason = PluginInspection.rejection(of: bytes, for: self.host) { throw PluginFileError(reason) }
        let segments = (try? ElfImage(bytes).segments) ?? []
        guard segments.allSatisfy({ $0.offset <= bytes.count && $0.fileSize <= UInt64(bytes.count) - $0.offset }) else {
            throw PluginFileError(.notAPlugin("it is incomplete"))
        }
        if let copy = self.copies.withLock({ $0[file.name] }) {
            guard copy.checksum == file.checksum else { throw PluginFileError(.needsRestart) }
            return try SharedObject(path: copy.path)
        }
        let object = try SharedObject(copying: file)
        self.logger.info("backtraces show the plugin \(file.name) as \(object.path)")
        self.copies.withLock { $0[file.name] = (file.checksum, object.path) }
        if let entry = object.address(of: PluginEntry.symbol), let base = SharedObject.containing(entry)?.base {
            holdfast_add_plugin(file.name, base, UInt(segments.map { $0.address &+ $0.fileSize }.max() ?? 0))
        }
        return object
    }

    private func plugin(in object: SharedObject) throws(PluginFileError) -> any EnginePlugin.Type {
        // Check that the plugin uses the engine of the program. A library that the plugin needs can contain another
        // copy of the engine. `PluginInspection` checks only the names of these libraries, so it does not find a copy
        // in a library with another name.
        if let descriptor = object.address(of: EngineSymbols.engineDescriptor),
            let library = SharedObject.containing(descriptor), let engine = PluginHost.engineObject(),
            library.base != engine.base
        {
            throw PluginFileError(.ownEngine(in: library.name))
        }
        guard let entry = object.address(of: PluginEntry.symbol) else { throw PluginFileError(.noEntry) }
        guard let plugin = PluginEntry.call(unsafeBitCast(entry, to: PluginEntry.Function.self)) else {
            throw PluginFileError(.entryFailed("its entry point returned nothing"))
        }
        return plugin
    }
}

/// A shared object that was loaded into this process. It is never unloaded, because that is not safe with Swift code.
struct SharedObject {
    let path: String
    private let handle: UnsafeMutableRawPointer

    /// Loads the object, which runs its initialisers.
    ///
    /// - `RTLD_NOW` reports missing symbols immediately instead of at the first call.
    /// - `RTLD_LOCAL` allows plugins to have symbols with equal names.
    /// - `RTLD_NODELETE` prevents unloading.
    init(path: String) throws(PluginFileError) {
        guard let handle = dlopen(path, RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE) else {
            throw PluginFileError(.notLoaded(dlerror().map { String(cString: $0) } ?? "no reason was given"))
        }
        (self.path, self.handle) = (path, handle)
    }

    /// Loads the object from a file in memory, which also works if all writable file systems forbid code.
    init(copying file: PluginFile) throws(PluginFileError) {
        // Swift's module of the C library does not contain `memfd_create`.
        typealias Function = @convention(c) (UnsafePointer<CChar>, UInt32) -> Int32
        let closeOnExec: UInt32 = 1
        let descriptor =
            dlsym(nil, "memfd_create").map { unsafeBitCast($0, to: Function.self)(file.name, closeOnExec) } ?? -1
        do throws(PluginFileError) {
            guard descriptor >= 0, write(descriptor, file.bytes, file.bytes.count) == file.bytes.count else {
                throw PluginFileError(.notLoaded("cannot copy it: \(String(cString: strerror(errno)))"))
            }
            // The descriptor stays open, because the system identifies loaded objects by their paths.
            try self.init(path: "/proc/self/fd/\(descriptor)")
        } catch {
            close(descriptor)
            throw error
        }
    }

    /// The address of a symbol in this object or in a library that was loaded with it.
    func address(of symbol: String) -> UnsafeMutableRawPointer? {
        dlsym(self.handle, symbol)
    }

    /// The base address and the file name of the loaded object that contains `address`.
    static func containing(_ address: UnsafeRawPointer) -> (base: UnsafeRawPointer, name: String)? {
        // `dladdr` is a GNU extension, which Swift's module of the C library does not contain.
        typealias Function = @convention(c) (UnsafeRawPointer, UnsafeMutablePointer<UnsafeRawPointer?>) -> Int32
        guard let symbol = dlsym(nil, "dladdr") else { return nil }
        let dladdr = unsafeBitCast(symbol, to: Function.self)
        // The result consists of four pointers: file name, base address, symbol name and symbol address.
        return withUnsafeTemporaryAllocation(of: UnsafeRawPointer?.self, capacity: 4) { result in
            result.initialize(repeating: nil)
            guard let first = result.baseAddress, dladdr(address, first) != 0, let base = result[1] else { return nil }
            let name = result[0].map { String(cString: $0.assumingMemoryBound(to: CChar.self)) }
            return (base, name ?? "")
        }
    }
}
