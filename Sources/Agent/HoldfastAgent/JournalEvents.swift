import FoundationEssentials
import Systemd

/// The format of the agent's entries in the journal. An event is a log line with the metadata `event`.
package enum JournalEvents {
    /// The `MESSAGE_ID` of each event in Packaging/systemd/holdfast.catalog. Operators rely on these ids, so never change one.
    package static let messageIDs = [
        "agent-started": "7d2ec87607fe4441824206799292a370",
        "agent-ready": "9d7519cbb4f2454d850d75e2a9ec1892",
        "agent-stopped": "a9aacedf79f746b599edf01d44bfca2d",
        "agent-failed": "72b1b2142e31481e8547df0223cdd414",
        "reloaded": "057b1c8d6e9942a88caf394bc4b99fe0",
        "reload-failed": "3743e79653b647349e4421726fb0d7b0",
        "started": "45ca3a590f774a4b9feac52e2ebee2bd",
        "ready": "15f6fd7f6b4b4b778df26c2d3e07f905",
        "backing-off": "d338bfddff824b2ca84b63d545e1be0c",
        "failed": "8d93ff84fc6f4be48a37c43e9615067c",
        "bounced": "90b0962f10094af383b84b21f6c42e0b",
        "stopped": "094e4246d73045aa8b342bbfe3a82214",
        "parked": "07a6b37a983c406f8fbad896a9ebd12a",
        "resumed": "861322501a0246ae81ee0d49ddff1914",
        "abandoned": "4cfbdcf918de427391b982e93156aba5",
        "leader-changed": "6b307155e7254ed4a9bcfd13f8fd777c",
        "leader-lost": "9a9cd9ceecd74c0d9961681652581e93",
        "overload": "1e43004c7e2f4767a95c2f9d0d10e96f",
        "overload-ended": "bba48f1b434a49f9896c9fa24fb159bd",
        "certificate-due": "8955d65433b94314bce6d549fb334b41",
        "disk-low": "0369961381aa44a990ef8a5f06868665",
        "lines-dropped": "eb3703ce367c4257b9e968008836d08f",
        "login": "c5a363a0b2bf4769af7a6072ef9fa776",
        "login-failed": "5e104e227ad24e879a512721201e92d5",
        "request-rejected": "435ee36e74154836a3c621e2e3ddb76c",
        "account-throttled": "cbf1705975ce46009916c5b7edbd7410",
        "lease-changed": "c8788171332f4525b4d1ecf2e683534a",
        "worker-changed": "98ac1c16d97546da89638db2f8acf2d4",
        "account-changed": "920202883d5641bb84f1480ea5109e78",
        "certificates-requested": "5b89beffcb0a4f0593985e8987ef297c",
        "members-changed": "97e5289eb2454118ba1d86b84afa7333",
        "members-requested": "e55ad9340cb548ac949c951b4de474c2",
        "backup-taken": "82eedb5b0b65499abb1e7de273fce4bb",
        "controller-behind": "e6343c2c8c1e4eeaba02cc58e83c1d36",
        "controller-caught-up": "97fcd6b987e24e46a80301407d419601",
        "controller-lost-entries": "aca49210274d4690834a5a6ab1554e8f",
        "replicas-differ": "b75032600e5d42e099f1b479c04151a6",
        "cannot-serve": "3860e012aced401e841bc5dd09e6334c",
        "serving-again": "b73dd07027854d7e9d03b380c322082e",
        "disk-slow": "83f088336be04b169aa58745f05a4975",
        "certificate-changed": "6210aeefafee403aa3b673c8b23933e7",
        "identity-invalid": "541aab3e3d2a4bb082c1fa217dd3620b",
    ]

    /// Adds the id to an event. Adds the metadata to the message of any other line, because `journalctl` shows no other fields.
    static func prepare(_ line: inout LogLine) {
        line.metadata["worker"] = line.metadata.removeValue(forKey: "manifold")
        if let event = line.metadata["event"] {
            line.metadata["message-id"] = self.messageIDs[event] ?? line.metadata["message-id"]
            line.metadata["reason"] = line.metadata["reason"] ?? line.metadata["error"]
            if let delay = line.metadata["retry-in-ms"].flatMap(Double.init) {
                line.metadata["next-try"] = (line.time + delay / 1_000).formatted(.iso8601)
            }
        } else {
            let details = line.metadata.filter { !["worker", "generation", "attempt"].contains($0.key) }
            if !details.isEmpty {
                line.message += " (\(details.map { "\($0)=\($1)" }.sorted().joined(separator: ", ")))"
            }
            if let worker = line.metadata["worker"] { line.message = "\(worker): \(line.message)" }
        }
    }
}
