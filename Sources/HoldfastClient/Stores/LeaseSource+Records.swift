package import HoldfastExternalPrograms
import HoldfastWire

/// A store keeps a record as the value of a released lease. In a cluster, the version of a record is its value.
extension LeaseSource: JobRecordStore {
    package func readRecord(_ name: String) async throws -> VersionedText? {
        switch self {
        case .cluster(let client):
            do {
                let value: String? = try await client.call(API.readRecord, RecordName(name: name)).value
                return value.map { VersionedText($0, version: $0) }
            } catch let error as LeaseClientError where error.protocolCode == "not implemented" {
                throw LeaseClientError(.refused, "the cluster cannot keep records yet: upgrade all its controllers")
            }
        case .store(let store):
            let record: LeaseRecord? = try await store.call { try await $0.read(name) }
            return record?.version.map { VersionedText(record?.value ?? "", version: $0) }
        }
    }

    package func writeRecord(_ text: String, to name: String, replacing version: String?) async throws -> Bool {
        switch self {
        case .cluster(let client):
            return try await client.call(API.replaceRecord, .init(name: name, previous: version, value: text)).changed
        case .store(let store):
            let duration: Duration = LeaseRecord.durationOfRelease
            let record: LeaseRecord = .init(
                holder: nil,
                instance: "",
                token: 0,
                duration: duration,
                value: text,
                version: version
            )
            return try await store.call { try await $0.write(record, to: name) } != nil
        }
    }
}
