import Foundation
import HoldfastFuzzTargets
import HoldfastTestSupport
import Testing

@Suite struct CorpusTests {
    @Test("the stored inputs of a fuzz target break no rule", arguments: FuzzTarget.allCases)
    func corpus(target: FuzzTarget) async throws {
        let file = Project.root.appending(path: "Tests/Unit/FuzzingTests/Corpus/\(target.rawValue)")
        let inputs = try String(contentsOf: file, encoding: .utf8).split(separator: "\n").map {
            try #require(Data(base64Encoded: String($0)))
        }
        #expect(!inputs.isEmpty)
        await withCheckedContinuation { done in
            DispatchQueue(label: "fuzz").async {
                for input in inputs { target.run(Array(input)) }
                done.resume()
            }
        }
    }
}
