import HoldfastLeases
import Testing

@testable import HoldfastController

@Suite struct LeaseMessagesTests {
    private static func item(_ command: LeaseCommand?, _ number: UInt64 = 1, remaining: UInt32 = 9) -> LeaseRequest.Item
    {
        LeaseRequest.Item(
            operation: command.map { operation($0, id: number) },
            account: number / 3,
            remainingMilliseconds: remaining
        )
    }

    static let requests = [
        LeaseRequest(id: 7, items: []),
        LeaseRequest(id: .max, items: [item(nil, remaining: .max)]),
        LeaseRequest(
            id: 1,
            items: [
                item(claim("a"), 1), item(claim("b"), 2), item(nil), item(.pin(key("p"), entity: "ü"), 3),
                item(.revoke(key("a"), holder: "a", force: true), 4, remaining: 0),
            ]
        ),
    ]

    static let responses = [
        LeaseResponse(id: 7, outcomes: []),
        LeaseResponse(
            id: .max,
            outcomes: [
                .init(index: 3, outcome: .applied(granted, index: 5)),
                .init(index: 0, outcome: .applied(nil, index: 6)),
                .init(index: 1, outcome: .rejected(Rejection(.overloaded, retryAfterMilliseconds: 9))),
                .init(index: 2, outcome: .unknown(Rejection(.notLeader, leader: Leader(id: 2, address: "b:1")))),
                .init(index: 4, outcome: .applied(.notHeld, index: 8)),
            ]
        ),
    ]

    @Test("every message is the same after encoding and decoding")
    func roundTrip() throws {
        for request in Self.requests { #expect(try LeaseRequest(decoding: request.encoded) == request) }
        for response in Self.responses { #expect(try LeaseResponse(decoding: response.encoded) == response) }
    }

    @Test("a truncated message, or one with additional bytes, is rejected")
    func lengths() {
        for request in Self.requests {
            let bytes = request.encoded
            for count in 0..<bytes.count {
                #expect(throws: (any Error).self) { try LeaseRequest(decoding: Array(bytes.prefix(count))) }
            }
            #expect(throws: (any Error).self) { try LeaseRequest(decoding: bytes + [0]) }
        }
        for response in Self.responses {
            let bytes = response.encoded
            for count in 0..<bytes.count {
                #expect(throws: (any Error).self) { try LeaseResponse(decoding: Array(bytes.prefix(count))) }
            }
            #expect(throws: (any Error).self) { try LeaseResponse(decoding: bytes + [0]) }
        }
    }

    @Test("a damaged message is rejected or read as another one, but never traps")
    func damage() {
        for bytes in Self.requests.map(\.encoded) + Self.responses.map(\.encoded) {
            for index in bytes.indices {
                for change in [1, 128, 255] as [UInt8] {
                    var damaged = bytes
                    damaged[index] ^= change
                    _ = try? LeaseRequest(decoding: damaged)
                    _ = try? LeaseResponse(decoding: damaged)
                }
            }
        }
    }

    @Test("messages with another version or too many items are rejected")
    func limits() {
        var other = Self.requests[1].encoded
        other[0] = 99
        #expect(throws: LeaseMessageError.self) { try LeaseRequest(decoding: other) }
        let many = LeaseRequest(id: 1, items: Array(repeating: Self.item(nil), count: LeaseRequest.countLimit + 1))
        #expect(throws: LeaseMessageError.self) { try LeaseRequest(decoding: many.encoded) }
    }
}
