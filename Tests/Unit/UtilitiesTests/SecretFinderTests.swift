import Foundation
import HoldfastTestSupport
import Testing

@testable import HoldfastUtilities

@Suite struct SecretFinderTests {
    private func finder(_ secret: String) -> SecretFinder {
        var finder = SecretFinder()
        finder.add(Array(secret.utf8))
        return finder
    }

    private func hide(_ secret: String, in text: String) -> String {
        self.finder(secret).hide(in: Array(text.utf8)).map { String(decoding: $0, as: UTF8.self) } ?? text
    }

    @Test(
        "a secret is hidden as other languages escape it, and no part of it is shown before the rest has arrived",
        arguments: [
            ("k3Vt/Zq7+9h=", "k3Vt%2FZq7+9h="),
            ("k3Vt/Zq7+9h=", "k3Vt%2fZq7%2b9h%3d"),
            ("/k3VtZq7+9h=", #"\/k3VtZq7+9h="#),
            ("a b&c<d>efg", "a+b%26c%3Cd%3Eefg"),
            ("a b&c<d>efg", #"a b\u0026c\u003cd\u003eefg"#),
            ("é😀\tpasse", #"\u00e9\ud83d\ude00\tpasse"#),
            ("\u{1B}ab\0\u{8}cd", #"\u{1B}ab\0\bcd"#),
            (#"100%41\"sure"#, #"100%41\\\"sure"#),
            (#"100%41\"sure"#, "100%2541%5C%22sure"),
        ]
    )
    func spellings(secret: String, spelling: String) {
        #expect(self.hide(secret, in: "[\(spelling)] [\(secret)]") == "[<secret>] [<secret>]")
        let (finder, bytes) = (self.finder(secret), Array("[\(spelling)]".utf8))
        for length in 2..<bytes.count - 1 { #expect(finder.safeLength(of: Array(bytes.prefix(length))) == 1) }
        #expect(finder.safeLength(of: bytes) == bytes.count)
    }

    @Test(
        "other texts stay as they are",
        arguments: ["", "%", #"\"#, #"\u12"#, "pass%2Eword", #"pass\ud83d"#, "100% +1"]
    )
    func otherTexts(text: String) { #expect(self.hide("pass/word", in: text) == text) }

    @Test("a secret of backslashes needs no exponential time")
    func backslashes() {
        let text = String(repeating: #"\"#, count: 120)
        #expect(self.hide(String(repeating: #"\"#, count: 80) + "x", in: text) == text)
    }

    @Test("random secrets are hidden in the URLs and the JSON of Foundation, and in Swift's descriptions")
    func randomSecrets() async throws {
        try await eachSeed(count: 300) { seed in
            var random = SeededGenerator(seed: seed)
            let characters = Array(#"abtu0149/+=%\"' &@:é😀"# + "\t\u{1B}\0")
            let secret = String((0..<12).compactMap { _ in characters.randomElement(using: &random) })
            var url = try #require(URLComponents(string: "postgres://shop@db/shop"))
            url.password = secret
            let json = String(decoding: try JSONEncoder().encode(secret), as: UTF8.self)
            for text in [try #require(url.string), json, secret.debugDescription] {
                let rest = self.hide(secret, in: text).replacing(/postgres:..shop:|@db.shop|"/, with: "")
                try #require(rest == "<secret>", "\(text)")
            }
        }
    }
}
