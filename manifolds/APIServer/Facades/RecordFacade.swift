import DependencyEngine
import HoldfastController
import HoldfastLeases
import HoldfastRPC
import HoldfastWire

extension Facade {
    /// `Record` version 1, with which agents keep the records of scheduled jobs in the connection's model.
    static let record: Facade = .init(
        name: "Record",
        version: 1,
        audience: .users,
        role: .user,
        typedMethods: [
            .task(API.readRecord) { call, request async throws(RPCFailure) in
                RecordValue(value: try await call.services.currentState().record(call.key(of: request.name))?.value)
            },
            .task(API.replaceRecord) { call, request async throws(RPCFailure) in try await call.replace(request) },
        ]
    )
}

extension FacadeCall {
    fileprivate func key(of name: String) -> LeaseKey {
        LeaseKey(namespace: LeaseNamespace.record, model: self.model, name: name)
    }

    fileprivate func replace(_ request: RecordReplacement) async throws(RPCFailure) -> ReplacedRecord {
        guard let raft: any RaftService = self.services.raft.current else { throw .tryAgain(Rejection(.tryAgain)) }
        guard raft.read({ $0.keepsRecords }) else {
            throw .refused("the cluster cannot keep records yet: upgrade all its controllers")
        }
        let record: StoredRecord? = request.value.map { StoredRecord(value: $0, owner: self.client.tag.name) }
        let command: LeaseCommand = .replaceRecord(self.key(of: request.name), previous: request.previous, with: record)
        let operations: [LeaseOperation] = [
            .init(id: self.client.operationIDs.next(), notAfter: .zero, command: command)
        ]
        let reserved: Usage = try self.client.authorize(operations, raft: raft)
        let outcomes: [OperationOutcome] = await withCheckedContinuation { continuation in
            self.perform(operations, timeout: .seconds(5)) { continuation.resume(returning: $1) }
        }
        self.client.quota.endReservation(reserved, after: outcomes)
        switch outcomes[0] {
        case .applied(.accountChanged, _): return ReplacedRecord(changed: true)
        case .applied(.notHeld, _): return ReplacedRecord(changed: false)
        case .applied(.invalid(let problem), _): throw .notValid(problem)
        case .rejected(let rejection): throw .tryAgain(rejection)
        case .applied, .unknown: throw .tryAgain("the outcome is unknown", retryAfter: nil)
        }
    }
}
