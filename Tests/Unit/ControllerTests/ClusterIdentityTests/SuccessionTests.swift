import HoldfastController
import HoldfastWire
import Testing

@Suite struct SuccessionTests {
    private static func standing(_ name: String, _ traits: String) -> Standing {
        let member = MemberAddress(id: 1, address: "\(name):1", peerAddress: "\(name):2")
        var standing = Standing(cursorBase: name == "older" ? 5 : 6, members: [member])
        standing.grants = traits.contains("unopened") ? .awaitingOpening : traits.contains("closed") ? .nothing : .open
        standing.isServing = traits.contains("serving")
        standing.hasHolders = traits.contains("holders")
        standing.canClose = !traits.contains("rc.3")
        if traits.contains("forced") { standing.forced = ["older:2", "newer:2"] }
        if traits.contains("elsewhere") { standing.forced = ["other:2"] }
        return standing
    }

    private static func all(_ name: String) -> [Standing] {
        let choices = [
            ["", "unopened", "closed"], ["", "serving"], ["", "holders"], ["", "rc.3"], ["", "forced", "elsewhere"],
        ]
        return choices.reduce([""]) { all, words in all.flatMap { first in words.map { "\(first) \($0)" } } }
            .map { Self.standing(name, $0) }
    }

    @Test(
        "what a meeting does to each side",
        arguments: [
            // Old controllers return after a restore.
            ("", "", .shutsDown, .unaffected),
            ("closed", "serving holders", .shutsDown, .unaffected),
            // A drill.
            ("serving holders", "holders", .unaffected, .closes),
            ("serving holders", "serving", .unaffected, .closes),
            ("serving", "elsewhere", .unaffected, .closes),
            ("", "closed serving holders", .unaffected, .unaffected),
            ("", "unopened serving holders", .unaffected, .closes),
            // A partition ends, and both clusters have served.
            ("serving holders", "serving holders", .closes, .unaffected),
            ("serving closed", "serving holders", .unaffected, .unaffected),
            ("serving closed", "", .unaffected, .unaffected),
            ("serving unopened", "", .closes, .unaffected),
            // An operator has decided.
            ("serving holders", "forced", .shutsDown, .unaffected),
            ("serving forced", "serving holders", .unaffected, .closes),
            // One of them cannot close.
            ("serving holders", "rc.3", .shutsDown, .unaffected),
            ("serving rc.3", "serving holders", .unaffected, .closes),
        ] as [(String, String, Standing.Effect, Standing.Effect)]
    )
    func table(older: String, newer: String, onOlder: Standing.Effect, onNewer: Standing.Effect) {
        let (older, newer) = (Self.standing("older", older), Self.standing("newer", newer))
        #expect(older.effect(of: newer) == onOlder && newer.effect(of: older) == onNewer)
    }

    @Test("no meeting leaves both clusters granting, and only --force shuts down a serving one")
    func everyMeeting() {
        let newers = Self.all("newer")
        for older in Self.all("older") {
            for newer in newers {
                let effects = [older.effect(of: newer), newer.effect(of: older)]
                var rules = [effects[1] != .shutsDown]
                if older.grants == .open, newer.grants == .open {
                    rules.append(effects.count { $0 != .unaffected } == 1)
                }
                if older.isServing, newer.canClose, !newer.forced.contains("older:2") {
                    rules.append(effects[0] != .shutsDown)
                }
                for (side, other, effect) in [(older, newer, effects[0]), (newer, older, effects[1])] {
                    if other.grants != .open { rules.append(effect == .unaffected) }
                    if !side.canClose { rules.append(effect != .closes) }
                }
                if rules.contains(false) { Issue.record("\(older) and \(newer) have the effects \(effects)") }
            }
            #expect(older.effect(of: older) == .unaffected)
        }
    }

    @Test("an introduction counts only with the same model, and only at the called address")
    func introductions() throws {
        let standing = Self.standing("newer", "serving")
        let sent = Succession.Introduction(model: "m", cursorBase: 6, addresses: ["a:1", "a:2"], standing: standing)
        let received = try #require(sent.text.flatMap(Succession.Introduction.init))
        #expect(received.standing(model: "m", at: ["a:2"]) == standing)
        #expect(received.standing(model: "other", at: ["a:2"]) == nil)
        #expect(received.standing(model: "m", at: ["practice:2"]) == nil)
    }

    @Test("a successor of release 1.0.0-rc.3 shuts down even a serving cluster")
    func previousRelease() throws {
        let received = Succession.Introduction(text: #"{"model":"m","cursorBase":6,"addresses":["a:2"]}"#)
        let other = try #require(received?.standing(model: "m", at: ["a:2"]))
        #expect(Self.standing("older", "serving").effect(of: other) == .shutsDown)
        var newest = Self.standing("newer", "serving holders")
        newest.cursorBase = 7
        #expect(newest.effect(of: other) == .closes, "that release does not shut down when it is the caller")
    }
}
