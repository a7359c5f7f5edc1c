import Testing

@testable import EnginePlugins

@Suite struct PluginInspectionTests {
    private static func inspect(_ maker: ElfMaker) -> PluginRejection.Reason? {
        PluginInspection.rejection(of: ElfBytes(maker.bytes()), for: ElfMaker.host)
    }

    @Test("a plugin for this program is accepted, with both kinds of hash tables")
    func good() {
        var maker = ElfMaker.plugin()
        #expect(Self.inspect(maker) == nil)
        maker.usesGNUHash = false
        #expect(Self.inspect(maker) == nil)
    }

    @Test("a file that is not a shared object for this machine is rejected")
    func otherMachine() {
        var maker = ElfMaker.plugin()
        maker.machine = 40
        #expect(
            Self.inspect(maker) == .notAPlugin("it is for machine 40, but this one is \(ElfImage.machine)")
        )
        maker = .plugin()
        maker.type = 2
        #expect(Self.inspect(maker) == .notAPlugin("it is not a shared object"))
        let script = Array("#!/bin/sh\necho this is long enough to have held the header of a shared object\n".utf8)
        #expect(
            PluginInspection.rejection(of: ElfBytes(script), for: ElfMaker.host)
                == .notAPlugin("it is not an ELF file")
        )
    }

    @Test("a plugin without a valid stamp is rejected")
    func noStamp() {
        var maker = ElfMaker.plugin()
        maker.symbols.removeAll { $0.name == PluginStamp.symbol }
        #expect(Self.inspect(maker) == .noStamp)
        maker = .plugin()
        maker.symbols[1].value = Array("something else\0".utf8)
        #expect(Self.inspect(maker) == .noStamp)
        maker.symbols[1].value = Array(ElfMaker.host.stamp.text.utf8)
        #expect(Self.inspect(maker) == .noStamp)
    }

    @Test("a plugin for another engine, compiler or build is rejected, and the error contains both")
    func misfits() {
        var stamp = ElfMaker.host.stamp
        stamp.build = "0123"
        #expect(Self.inspect(.plugin(stamp: stamp)) == .otherBuild(built: "0123", here: "abcd"))
        stamp.toolchain = "6.2"
        #expect(Self.inspect(.plugin(stamp: stamp)) == .otherToolchain(built: "6.2", here: "6.3.1"))
        stamp.engine = "0.9.0"
        let reason = Self.inspect(.plugin(stamp: stamp))
        #expect(reason == .otherEngine(built: "0.9.0", here: "1.2.3"))
        let sentence = reason.map { PluginRejection(plugin: "a.so", reason: $0).description } ?? ""
        #expect(sentence.contains("a.so") && sentence.contains("0.9.0") && sentence.contains("1.2.3"))
        #expect(sentence.contains("SDK"))
    }

    @Test("a plugin that defines the types of the engine is rejected")
    func ownEngine() {
        var maker = ElfMaker.plugin()
        maker.symbols.append(ElfMaker.Symbol(name: "$s16DependencyEngine8ManifoldVWOh", value: [0xC3]))
        #expect(Self.inspect(maker) == nil)
        maker.symbols.append(ElfMaker.Symbol(name: EngineSymbols.engineDescriptor, value: [0]))
        #expect(Self.inspect(maker) == .ownEngine(in: nil))
        maker = .plugin()
        maker.symbols.append(ElfMaker.Symbol(name: EngineSymbols.pluginEntryDescriptor, value: [0]))
        #expect(Self.inspect(maker) == .ownEngine(in: nil))
    }

    @Test("a plugin with a copy of the engine in a library or with hidden symbols is rejected")
    func hiddenEngine() {
        var maker = ElfMaker.plugin()
        maker.libraries = ["libc.so.6", "libDependencyEngine.so"]
        #expect(Self.inspect(maker) == .ownEngine(in: "libDependencyEngine.so"))
        maker = .plugin()
        maker.symbols.removeFirst()
        #expect(Self.inspect(maker) == .ownEngine(in: nil))
    }

    @Test("a plugin without an entry point is rejected")
    func noEntry() {
        var maker = ElfMaker.plugin()
        maker.symbols.removeLast()
        #expect(Self.inspect(maker) == .noEntry)
    }

    @Test("the build id of a file can be read")
    func buildID() throws {
        #expect(try ElfImage(ElfBytes(ElfMaker.plugin().bytes())).buildID() == "01020304")
        #expect(try ElfImage(ElfBytes(ElfMaker().bytes())).buildID() == nil)
    }
}
