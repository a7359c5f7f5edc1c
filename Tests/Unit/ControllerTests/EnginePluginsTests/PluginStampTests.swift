import DependencyEngine
import Testing

@testable import EnginePlugins

@Suite struct PluginStampTests {
    @Test("a stamp can be written and parsed")
    func roundTrip() {
        let stamp = PluginStamp(engine: "0.3.0", toolchain: "6.3.1", build: "c2f3")
        #expect(stamp.text == "holdfast-plugin/1 engine=0.3.0 swift=6.3.1 build=c2f3")
        #expect(PluginStamp(text: stamp.text) == stamp)
    }

    @Test(
        "other texts are not valid stamps",
        arguments: [
            "", "holdfast-plugin/1", "holdfast-plugin/2 engine=1 swift=2 build=3",
            "holdfast-plugin/1 engine=1 swift=2", "holdfast-plugin/1 engine=1 swift=2 build=",
            "holdfast-plugin/1 swift=2 engine=1 build=3", "holdfast-plugin/1 engine=1 swift=2 build=3 more",
            "holdfast-plugin/1  engine=1 swift=2 build=3", "holdfast-plugin/1 engine=1 swift=2 build=\u{7F}",
        ]
    )
    func refused(text: String) {
        #expect(PluginStamp(text: text) == nil)
    }

    @Test("the symbols that identify an engine match its types")
    func mangledNames() {
        #expect(EngineSymbols.engineDescriptor == "$s\(_mangledTypeName(Engine.self) ?? "")Mn")
        #expect(EngineSymbols.pluginEntryDescriptor == "$s\(_mangledTypeName(PluginEntry.self) ?? "")Mn")
        #expect(EngineSymbols.pluginEntryDescriptor.hasPrefix(EngineSymbols.pluginModulePrefix))
    }
}
