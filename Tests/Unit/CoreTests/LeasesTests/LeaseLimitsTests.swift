import HoldfastLeases
import Testing

@Suite struct LeaseLimitsTests {
    @Test("names of 1 to 512 bytes without control characters are valid")
    func allowed() {
        let names = [
            "a", String(repeating: "n", count: 512), "unit-mysql-0", "Käse 🧀", "a/b.c$d#e",
            String(repeating: "é", count: 256),
        ]
        for name in names { #expect(LeaseLimits.violation(of: name, as: "holder") == nil) }
    }

    @Test("the message about an invalid name contains its field")
    func refused() {
        let names = [
            "", String(repeating: "n", count: 513), String(repeating: "n", count: 10_240), "a\nb", "\u{1b}[31m",
            "\u{7f}", "\u{80}", "x\u{9f}", "nul\0", String(repeating: "é", count: 257),
        ]
        for (number, name) in names.enumerated() {
            let violation = LeaseLimits.violation(of: name, as: "holder")
            #expect(violation?.hasPrefix("holder ") == true, "name \(number)")
        }
    }

    @Test("a command is rejected if any of its names is invalid")
    func invalidCommands() {
        let bad = ["", String(repeating: "x", count: 513), "a\tb"]
        var commands: [LeaseCommand] = []
        for text in bad {
            let keys = [key("ok", namespace: text), key("ok", model: text), key(text)]
            for key in keys {
                commands.append(.claim(key, holder: "h", milliseconds: 5_000))
                commands.append(.extend(key, holder: "h", milliseconds: 5_000))
                commands.append(.revoke(key, holder: nil, force: true))
                commands.append(.pin(key, entity: "e"))
                commands.append(.unpin(key, entity: nil))
            }
            commands.append(.claim(key("ok"), holder: Holder(text), milliseconds: 5_000))
            commands.append(.extend(key("ok"), holder: Holder(text), milliseconds: 5_000))
            commands.append(.revoke(key("ok"), holder: Holder(text), force: false))
            commands.append(.pin(key("ok"), entity: text))
            commands.append(.unpin(key("ok"), entity: text))
        }
        var scene = Scene()
        for command in commands {
            guard case .invalid = scene.apply(command) else {
                Issue.record("\(command) was accepted")
                continue
            }
        }
        #expect(scene.state.count == 0)
    }
}
