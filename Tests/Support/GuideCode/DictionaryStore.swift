// The Swift block in "Write a store" of docs/leases/stores.md.

import HoldfastClient

actor DictionaryStore: LeaseStore {
    private var records: [String: LeaseRecord] = [:]
    private var lastVersion = 0

    func read(_ name: String) -> LeaseRecord? { self.records[name] }

    func write(_ record: LeaseRecord, to name: String) -> String? {
        guard self.records[name]?.version == record.version else { return nil }
        self.lastVersion += 1
        var stored = record
        stored.version = "\(self.lastVersion)"
        self.records[name] = stored
        return stored.version
    }
}
