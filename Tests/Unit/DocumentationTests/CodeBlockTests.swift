import Foundation
import Testing

@testable import HoldfastTestSupport

/// Checks the code blocks in the articles of the documentation. Each Swift block must be a copy of lines in a compiled
/// file. Each text block must be a copy of lines in a test.
@Suite struct CodeBlockTests {
    @Test("each Swift block of the articles is part of a compiled file", arguments: try Article.all())
    func swiftBlocks(article: Article) throws {
        let files = try CompiledFile.all()
        for block in article.blocks(of: ["swift"]) {
            #expect(
                files.contains { $0.contains(block.lines) },
                "\(article.name):\(block.line): no compiled file contains this block; change the file first"
            )
        }
    }

    @Test("each text block of the articles is part of a test that compares it", arguments: try Article.all())
    func answers(article: Article) throws {
        let files = try CompiledFile.all().filter { $0.path.contains("Tests/") }
        for block in article.blocks(of: ["text"]) {
            #expect(
                files.contains { $0.contains(block.lines) },
                "\(article.name):\(block.line): no test contains this text; add a test that compares it"
            )
        }
    }

    @Test("a block is found with any indentation, but only if it is complete")
    func finding() {
        let file = CompiledFile(path: "a.swift", lines: ["struct A {", "    let b = 1", "", "    let c = 2", "}"])
        #expect(file.contains(["let b = 1", "", "let c = 2"]))
        #expect(!file.contains(["let b = 1", "let c = 2"]))
        #expect(!file.contains(["let b = 1", "", "    let c = 2"]))
        #expect(!file.contains(["let b = 10"]))
    }
}

/// All files below `folder` whose names end with `suffix`. Hidden directories are skipped.
private func files(below folder: String, suffix: String) throws -> [URL] {
    let manager = FileManager.default
    var found: [URL] = []
    var folders = [Project.root.appendingPathComponent(folder)]
    while let folder = folders.popLast() {
        guard manager.fileExists(atPath: folder.path) else { continue }
        for entry in try manager.contentsOfDirectory(at: folder, includingPropertiesForKeys: [.isDirectoryKey]) {
            let name = entry.lastPathComponent
            if name.hasPrefix(".") { continue }
            if try entry.resourceValues(forKeys: [.isDirectoryKey]).isDirectory == true {
                folders.append(entry)
            } else if name.hasSuffix(suffix) {
                found.append(entry)
            }
        }
    }
    return found.sorted { $0.path < $1.path }
}

private func lines(of file: URL) throws -> [String] {
    try String(contentsOf: file, encoding: .utf8).split(separator: "\n", omittingEmptySubsequences: false).map(
        String.init
    )
}

/// An article of the documentation, which is a Markdown file in `Sources` or `docs/leases`.
struct Article: CustomTestStringConvertible, Sendable {
    struct Block {
        /// The line number of the block's first line in the article, starting at 1.
        var line: Int
        var lines: [String]
    }

    var name: String
    var lines: [String]
    var testDescription: String { self.name }

    static func all() throws -> [Article] {
        try ["Sources", "docs/leases"].flatMap { try files(below: $0, suffix: ".md") }.map { file in
            Article(name: file.lastPathComponent, lines: try DocumentationTests.lines(of: file))
        }
    }

    /// The code blocks in one of these languages.
    func blocks(of languages: Set<String>) -> [Block] {
        var blocks: [Block] = []
        var open: (language: String, block: Block)?
        for (index, line) in self.lines.enumerated() {
            if let fence = open, line == "```" {
                if languages.contains(fence.language) { blocks.append(fence.block) }
                open = nil
            } else if open != nil {
                open?.block.lines.append(line)
            } else if line.hasPrefix("```") {
                open = (String(line.dropFirst(3)), Block(line: index + 2, lines: []))
            }
        }
        return blocks
    }
}

/// A source file of the documentation tests or of an example.
struct CompiledFile {
    var path: String
    var lines: [String]

    static func all() throws -> [CompiledFile] {
        let found = try ["Examples", "Tests/Support/GuideCode", "Tests/Unit/DocumentationTests"].flatMap {
            try files(below: $0, suffix: ".swift")
        }
        return try found.map { file in
            CompiledFile(path: file.path, lines: try DocumentationTests.lines(of: file).map(Self.lineForUsers))
        }
    }

    /// The examples use the engine in this repository. If `line` is this dependency, returns the line that users write
    /// instead. The articles show the line for users.
    private static func lineForUsers(_ line: String) -> String {
        line.replacing(#"path: "../..""#, with: #"path: "../holdfast""#)
    }

    /// Whether the file contains the lines of `block` one directly after the other. The file may indent all of them by
    /// the same number of spaces.
    func contains(_ block: [String]) -> Bool {
        guard let first = block.first, block.count <= self.lines.count else { return false }
        return self.lines.indices.dropLast(block.count - 1).contains { start in
            guard self.lines[start].hasSuffix(first) else { return false }
            let indent = self.lines[start].dropLast(first.count)
            guard indent.allSatisfy({ $0 == " " }) else { return false }
            return zip(self.lines[start...], block).allSatisfy { $0 == ($1.isEmpty ? "" : indent + $1) }
        }
    }
}
