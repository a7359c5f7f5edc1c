import JSON
import NIOCore
import NIOHTTP1
import RPC

/// A call of the `Lease` facade for one lease, as a plain HTTP request. The body contains the fields of one item.
struct HTTPCall: Sendable {
    /// The method for each path.
    static let methods = Dictionary(
        uniqueKeysWithValues: ["Claim", "Extend", "Revoke", "Check", "Wait", "Resolve", "Pin", "Unpin"].map {
            ("/lease/\($0.lowercased())", $0)
        }
    )

    let request: RPCRequest
    /// Whether the request is a check without an expected holder, instance or token.
    private let isPlainCheck: Bool

    init(_ http: HTTPRequest) throws(RPCFailure) {
        // A browser would add stored credentials to a request that another site sends.
        guard !http.headers.contains(name: "origin") else {
            throw .permissionDenied("requests from web pages are not accepted")
        }
        let body: JSONValue
        do { body = try JSONValue.parse(http.body) } catch { throw .notValid(error.description) }
        guard var item = body.object, let method = Self.methods[http.path] else {
            throw .notValid("the body must be a JSON object")
        }
        var parameters = JSONObject()
        parameters["timeout-ms"] = item["timeout-ms"]
        item["timeout-ms"] = nil
        parameters["leases"] = [.object(item)]
        self.request = RPCRequest(
            id: 1,
            facade: Facade.lease.name,
            version: Facade.lease.version,
            method: method,
            params: .object(parameters)
        )
        self.isPlainCheck = method == "Check" && ["holder", "instance", "token"].allSatisfy { item[$0] == nil }
    }

    /// Returns the item's result, with a status that says whether the client has got what it asked for.
    func response(_ result: Result<RPCResult, RPCFailure>) -> HTTPResponse {
        if case .failure(let failure) = result { return HTTPResponse(failure) }
        guard let answer = try? result.get().value, var item = answer["results"]?.array?.first?.object else {
            return HTTPResponse(.internalServerError, "the call has no result")
        }
        item["global-time-ms"] = answer["global-time-ms"]
        let status: HTTPResponseStatus =
            switch (item["outcome"]?.string, item["reason"]?.string) {
            case (nil, _), (_, "invalid"): .badRequest
            case _ where self.request.method == "Check": self.isPlainCheck || item["matches"] == true ? .ok : .conflict
            case ("applied", _), ("free", _): .ok
            case ("held", _), (_, "not-held"), (_, "no-session"), (_, "revoking"), (_, "not-applied"): .conflict
            case ("refused", _): .tooManyRequests
            case ("unknown", _): .gatewayTimeout
            default: .serviceUnavailable
            }
        return HTTPResponse(status, json: item, retryAfter: item["retry-after-ms"]?.int)
    }
}

extension HTTPResponse {
    init(_ failure: RPCFailure) {
        let status: HTTPResponseStatus =
            switch failure.code {
            case _ where failure == .wrongCredentials || failure == .missingCredentials: .unauthorized
            case RPCFailure.permissionDenied.code: .forbidden
            case "not valid": .badRequest
            case RPCFailure.quotaCode: .tooManyRequests
            default: .serviceUnavailable
            }
        self.init(status, json: failure.asItem, retryAfter: failure.info?["retry-after-ms"]?.int)
        if status == .unauthorized {
            self.headers = ["www-authenticate": "Basic realm=\"holdfast\"", "connection": "close"]
        }
    }

    /// - Parameter retryAfter: how long the client should wait, in milliseconds.
    fileprivate init(_ status: HTTPResponseStatus, json: JSONObject, retryAfter: Int64?) {
        self.init(
            status,
            contentType: "application/json",
            body: ByteBuffer(bytes: JSONValue.object(json).serialized + [10])
        )
        if let retryAfter { self.headers.add(name: "retry-after", value: "\((retryAfter + 999) / 1_000)") }
    }
}

extension RPCFailure {
    static let missingCredentials = RPCFailure(
        code: "unauthorized access",
        message: "send an account and its token with basic authentication, as in: curl --user NAME:TOKEN"
    )
}
