extension AccountTable {
    /// A snapshot of this version differs from the current one only in its last part, which contains the accounts and models.
    static let snapshotVersionOfRelease06: UInt8 = 6

    /// Reads the accounts and models in a backup of release 0.6. Each is a name and a text with words that are separated by spaces.
    init(ofRelease06 reader: inout ByteReader) throws(LeaseCodecError) {
        self.init()
        self.version = try reader.varint("accounts", atMost: FencingToken.largest)
        for _ in 0..<(try reader.count("accounts", each: 4, atMost: LeaseLimits.accounts + 1)) {
            let name = try reader.text("account")
            let words = try reader.text("account").split(separator: " ").map(String.init)
            try reader.require(Self.isValid(name: name) && !words.isEmpty, "account")
            if name.hasPrefix("model-"), words.count >= 2, let number = UInt64(words[0]) {
                let tokensAbove = words.count > 2 ? UInt64(words[2]) ?? 0 : 0
                self.models[String(name.dropFirst("model-".count))] = StoredModel(
                    uuid: words[1],
                    number: number,
                    tokensAbove: tokensAbove
                )
            } else if words.count >= 2, let role = Role(rawValue: words[0]) {
                let models = words.count == 2 ? [0] : words[2].split(separator: ",").compactMap { UInt64($0) }
                self.accounts[name] = .active(role, tokenHash: words[1], models: models)
            } else if words == ["removed"] {
                self.accounts[name] = .removedAdministrator
            } else {
                // This record contains the cursor base and the salt. A restored cluster gets new ones.
                try reader.require(name == "rules", "account")
            }
        }
    }
}
