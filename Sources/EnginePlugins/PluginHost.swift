import DependencyEngine
import Glibc

/// A program that can load plugins.
package struct PluginHost: Sendable, Hashable {
    /// Identifies the build of the program. Each plugin contains the stamp of the build that it was compiled for, and
    /// is rejected if the two stamps differ.
    package var stamp: PluginStamp

    /// Describes a program. Use `current()` for the running one.
    package init(stamp: PluginStamp) {
        self.stamp = stamp
    }

    /// Describes the running program. Throws an error if the program was linked in a way that does not allow plugins.
    package static func current() throws(PluginHostError) -> PluginHost {
        guard let engine = Self.engineObject() else { throw .engineNotExported }
        guard let runtime = Self.object(with: "swift_retain"), runtime.base != engine.base else {
            throw .runtimeNotShared
        }
        guard let build = Self.buildID() else { throw .noBuildID }
        return PluginHost(stamp: PluginStamp(engine: Engine.version, toolchain: SwiftToolchain.version, build: build))
    }

    /// Finds the loaded program or library that contains the engine. All plugins use this engine.
    static func engineObject() -> (base: UnsafeRawPointer, name: String)? {
        self.object(with: EngineSymbols.engineDescriptor)
    }

    private static func object(with symbol: String) -> (base: UnsafeRawPointer, name: String)? {
        guard let address = dlsym(nil, symbol) else { return nil }
        return SharedObject.containing(address)
    }

    /// Reads the id with which the linker identifies this build. This works even if the program's file has been
    /// replaced since its start.
    private static func buildID() -> String? {
        let descriptor = open("/proc/self/exe", O_RDONLY | O_CLOEXEC)
        defer { close(descriptor) }
        return try? ElfFile(descriptor: descriptor).buildID
    }
}

/// Why plugins cannot be loaded into this program.
package enum PluginHostError: Error, Sendable, Hashable, CustomStringConvertible {
    /// The program does not export the symbols of the engine, so plugins cannot use it.
    case engineNotExported
    /// The Swift runtime is linked statically, so plugins would load a second one.
    case runtimeNotShared
    /// The program has no build id, so it is not possible to check which plugins were built for it.
    case noBuildID

    /// One sentence that says what is wrong and what to do.
    package var description: String {
        switch self {
        case .engineNotExported:
            "this program does not export its engine to plugins: link it with -Xlinker --export-dynamic"
        case .runtimeNotShared:
            "this program has Swift's runtime linked into it: build it without --static-swift-stdlib to use plugins"
        case .noBuildID:
            "this program has no build id to identify its plugins: link it with -Xlinker --build-id"
        }
    }
}

/// Identifies the engine, the compiler and the build of a program. A plugin contains the stamp of the program that it
/// was built for, and is loaded only if the stamp of the running program is equal.
///
/// A plugin works only with the build that it was compiled against, because the compiler copies memory layouts and
/// functions of the engine into the plugin. In another build, they can be different.
package struct PluginStamp: Sendable, Hashable {
    /// The version of the engine.
    package var engine: String
    /// The version of the Swift compiler.
    package var toolchain: String
    /// The build id of the program, in hexadecimal.
    package var build: String

    /// Creates a stamp. The values must be printable ASCII without spaces.
    package init(engine: String, toolchain: String, build: String) {
        self.engine = engine
        self.toolchain = toolchain
        self.build = build
    }

    /// The stamp as one line of text. Each plugin contains such a line.
    package var text: String {
        "\(Self.mark) engine=\(self.engine) swift=\(self.toolchain) build=\(self.build)"
    }

    /// Parses a line that `text` has created. Returns nil if it is not valid.
    package init?(text: String) {
        let words = text.split(separator: " ", omittingEmptySubsequences: false)
        guard words.count == 4, words[0] == Self.mark,
            let engine = Self.value("engine", in: words[1]),
            let toolchain = Self.value("swift", in: words[2]),
            let build = Self.value("build", in: words[3])
        else { return nil }
        self.init(engine: engine, toolchain: toolchain, build: build)
    }

    /// The first word of `text`. Its number increases when the interface between a program and its plugins changes.
    static let mark = "holdfast-plugin/1"
    /// The C symbol with which the program finds `text` in a plugin. In the plugin, a zero byte follows the text.
    static let symbol = "holdfast_plugin_stamp"
    /// The maximum length of `text` in a plugin, in bytes, including the final zero byte.
    static let maximumLength = 512

    private static func value(_ key: String, in word: Substring) -> String? {
        guard word.hasPrefix("\(key)=") else { return nil }
        let value = word.dropFirst(key.utf8.count + 1)
        guard !value.isEmpty, value.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }) else { return nil }
        return String(value)
    }
}

/// The version of the compiler that built this program. Swift code cannot read the exact version, and can only test for
/// a minimum version. So several compiler versions can be reported as the same text.
enum SwiftToolchain {
    #if compiler(>=6.4)
        static let version = "6.4-or-later"
    #elseif compiler(>=6.3.3)
        static let version = "6.3.3-or-later"
    #elseif compiler(>=6.3.2)
        static let version = "6.3.2"
    #elseif compiler(>=6.3.1)
        static let version = "6.3.1"
    #elseif compiler(>=6.3)
        static let version = "6.3"
    #else
        static let version = "6.2"
    #endif
}

/// Names of symbols in object files. They show whether a plugin uses the engine of the program, or contains a copy of
/// its own.
enum EngineSymbols {
    /// The symbol for the type descriptor of `Engine`. Only an object file that contains the engine defines this
    /// symbol. Other symbols with engine types in their names cannot be used for this check, because every plugin
    /// defines some of them, for example for specialised generic functions.
    static let engineDescriptor = "$s16DependencyEngine0B0CMn"
    /// The prefix of all symbols of the module `EnginePlugins`.
    static let pluginModulePrefix = "$s13EnginePlugins"
    /// The symbol for the type descriptor of `PluginEntry`. Only an object file that contains this module defines this
    /// symbol.
    static let pluginEntryDescriptor = "$s13EnginePlugins11PluginEntryCMn"
}
