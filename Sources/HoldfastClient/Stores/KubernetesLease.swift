import FoundationEssentials
import HoldfastWire

/// An object of the kind `Lease` in `coordination.k8s.io/v1`. It keeps all fields, also those of other programs.
struct KubernetesLease: Sendable {
    private enum Annotation: String {
        case token = "holdfast/token"
        case instance = "holdfast/instance"
        case value = "holdfast/value"
    }

    private(set) var json: JSONValue

    init(_ json: JSONValue) { self.json = json }

    /// An object that does not exist yet.
    init(name: String) {
        self.json = ["apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": ["name": .string(name)]]
    }

    /// The `uid` tells this object from an earlier one with the same name.
    var version: String? {
        guard let uid = self.json["metadata"]?["uid"]?.string,
            let number = self.json["metadata"]?["resourceVersion"]?.string
        else { return nil }
        return "\(uid)/\(number)"
    }

    private subscript(annotation: Annotation) -> String? {
        self.json["metadata"]?["annotations"]?[annotation.rawValue]?.string
    }

    var record: LeaseRecord {
        let spec = self.json["spec"]
        let holder = spec?["holderIdentity"]?.string.flatMap { $0.isEmpty ? nil : $0 }
        // client-go leaves our annotations in place when it takes the lease. An instance begins with its holder's name.
        let instance = self[.instance].flatMap { $0.hasPrefix(holder.map { "\($0)/" } ?? "") ? $0 : nil }
        let wasHeld = spec?["renewTime"]?.string != nil
        var record = LeaseRecord(
            holder: holder,
            instance: instance ?? "",
            token: wasHeld ? max(self[.token].flatMap { UInt64($0) } ?? 1, 1) : 0,
            duration: .seconds(spec?["leaseDurationSeconds"]?.int ?? 0),
            value: instance == nil ? nil : self[.value],
            version: self.version
        )
        record.signOfLife = spec?.description
        return record
    }

    /// Returns a copy that stores `record`.
    func storing(_ record: LeaseRecord, now: Date) -> KubernetesLease {
        var (metadata, spec) = (self.json["metadata"]?.object ?? [:], self.json["spec"]?.object ?? [:])
        var annotations = metadata["annotations"]?.object ?? [:]
        annotations[Annotation.token.rawValue] = .string("\(record.token)")
        annotations[Annotation.instance.rawValue] = .string(record.instance)
        annotations[Annotation.value.rawValue] = record.value.map(JSONValue.string)
        metadata["annotations"] = .object(annotations)

        // client-go compares whole seconds, so it would overlook a write within the same second.
        let previous: Substring? = spec["renewTime"]?.string?.prefix(19)
        let date: Date = now.formatted(.iso8601).prefix(19) == previous ? now + 1 : now
        let fraction: Substring = "\(1_000_000 + Int64(date.timeIntervalSince1970 * 1e6) % 1_000_000)".suffix(6)
        let time = JSONValue.string("\(date.formatted(.iso8601).prefix(19)).\(fraction)Z")
        if record.holder != nil, record.token != self.record.token {
            spec["acquireTime"] = time
            let transitions = previous == nil ? 0 : min(spec["leaseTransitions"]?.int ?? 0, Int64(Int32.max) - 1) + 1
            spec["leaseTransitions"] = .int(transitions)
        }
        spec["renewTime"] = time
        spec["holderIdentity"] = .string(record.holder ?? "")
        spec["leaseDurationSeconds"] = .int(
            max((record.duration + .seconds(1) - .nanoseconds(1)).components.seconds, 1)
        )

        var object = self.json.object ?? [:]
        (object["metadata"], object["spec"]) = (.object(metadata), .object(spec))
        return KubernetesLease(.object(object))
    }
}
