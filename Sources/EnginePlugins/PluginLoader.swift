package import DependencyEngine
import Glibc
import HoldfastCCrash
import HoldfastCFiles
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
    /// For each loaded plugin, by file name: its checksum, and the path of the in-memory copy that was loaded.
    private let copies = Locked<[String: (checksum: UInt64, path: String)]>([:])

    /// - Parameter host: the program for which the plugins must have been built.
    package init(host: PluginHost, logger: Logger) {
        self.host = host
        self.logger = logger
    }

    /// The checksum of the plugin file `name` at the time when it was loaded. Nil if no file with this name was loaded.
    package func loadedChecksum(of name: String) -> UInt64? { self.copies.withLock { $0[name]?.checksum } }

    /// Loads a plugin from an in-memory copy of its file, and returns its main type. A copy is needed because
    /// overwriting a loaded file would crash the process.
    ///
    /// If a file with this name is already loaded, only checks the new version, and returns the type from the version
    /// that is already loaded.
    package func load(_ bytes: [UInt8], named name: String, checksum: UInt64) throws(SharedObjectError)
        -> any EnginePlugin.Type
    {
        try attributingCrashes(to: name) {
            Result { () throws(SharedObjectError) in
                try self.plugin(in: self.open(bytes, named: name, checksum: checksum))
            }
        }.get()
    }

    private func open(_ bytes: [UInt8], named name: String, checksum: UInt64) throws(SharedObjectError) -> SharedObject
    {
        // The copy is a file in memory, which can be loaded even if all writable file systems forbid executing code.
        let descriptor = holdfast_memory_file(name)
        var isLoaded = false
        // Keep the descriptor open after a successful load. The system identifies loaded objects by path, and this path
        // contains the descriptor's number, so the number must not be reused.
        defer { if !isLoaded { close(descriptor) } }
        guard descriptor >= 0, write(descriptor, bytes, bytes.count) == bytes.count else {
            throw .notLoaded("cannot copy it: \(String(cString: strerror(errno)))")
        }
        let file = try ElfFile(descriptor: descriptor)
        try self.host.inspect(file)
        if let copy = self.copies.withLock({ $0[name] }) { return try SharedObject(path: copy.path) }
        let object = try SharedObject(path: "/proc/self/fd/\(descriptor)")
        isLoaded = true
        self.copies.withLock { $0[name] = (checksum, object.path) }
        self.logger.info("backtraces show the plugin \(name) as \(object.path)")
        if let entry = object.address(of: PluginEntry.symbol), let base = SharedObject.containing(entry)?.base {
            holdfast_add_plugin(name, base, file.loadedSize)
        }
        return object
    }

    private func plugin(in object: SharedObject) throws(SharedObjectError) -> any EnginePlugin.Type {
        // Check that the plugin uses the engine of the program. A library that the plugin needs can contain another
        // copy of the engine. `PluginHost.inspect` checks only the names of these libraries, so it does not find a copy
        // in a library with another name.
        if let descriptor = object.address(of: EngineSymbols.engineDescriptor),
            let library = SharedObject.containing(descriptor), let engine = PluginHost.engineObject(),
            library.base != engine.base
        {
            throw .ownEngine(in: library.name)
        }
        guard let entry = object.address(of: PluginEntry.symbol) else { throw .noEntry }
        guard let plugin = PluginEntry.call(unsafeBitCast(entry, to: PluginEntry.Function.self)) else {
            throw .notLoaded("its entry point returned nothing")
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
    init(path: String) throws(SharedObjectError) {
        guard let handle = dlopen(path, RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE) else {
            throw .notLoaded(dlerror().map { String(cString: $0) } ?? "no reason was given")
        }
        (self.path, self.handle) = (path, handle)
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
