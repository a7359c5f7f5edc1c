import Glibc
import Testing

@testable import HoldfastSystemd

@Suite(.serialized) struct ServiceNotifierTests {
    @Test("line feeds in a status are removed, so that it cannot contain another state")
    func oneLine() {
        #expect(ServiceNotifier.State.status("waiting\nREADY=1").assignment == "STATUS=waiting READY=1")
        #expect(ServiceNotifier.State.status(String(repeating: "x", count: 2_001)).assignment.utf8.count == 2_007)
    }

    @Test("the socket's name is an absolute path or an abstract name, and must fit an address")
    func addresses() {
        let name = String(repeating: "x", count: 106)
        let sizes = ["/a", "@a", "/\(name)", "@\(name)x", "/\(name)x", "@\(name)xx", "a", "", "vsock:2:1"]
            .map { NotifyProtocol.address($0)?.size }
        #expect(sizes == [5, 4, 110, 110, nil, nil, nil, nil, nil])
    }

    @Test("all states are sent in one message, and a failed reload also ends with READY")
    func delivery() async throws {
        let path = "/tmp/holdfast-notify-\(getpid())-\(UInt64.random(in: 0 ... .max))"
        let socket = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
        try #require(socket >= 0)
        defer {
            close(socket)
            unlink(path)
        }
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
        let bound = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(socket, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
            }
        }
        try #require(bound == 0)
        setenv("NOTIFY_SOCKET", path, 1)
        defer { unsetenv("NOTIFY_SOCKET") }
        #expect(ServiceNotifier().notify(.ready, .status("no leader yet")))
        func receive() -> String {
            var buffer = [UInt8](repeating: 0, count: 256)
            let count = recv(socket, &buffer, buffer.count, Int32(MSG_DONTWAIT))
            return String(decoding: buffer.prefix(max(count, 0)), as: UTF8.self)
        }
        #expect(receive() == "READY=1\nSTATUS=no leader yet")
        await #expect(throws: CancellationError.self) {
            try await ServiceNotifier().reloading { throw CancellationError() }
        }
        #expect(receive().hasPrefix("RELOADING=1\nMONOTONIC_USEC="))
        #expect(receive() == "READY=1")
    }
}
