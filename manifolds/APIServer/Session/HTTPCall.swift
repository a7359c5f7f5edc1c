import HoldfastController
import HoldfastRPC
import HoldfastWire
import NIOCore
import NIOHTTP1

/// A call of a facade's method as a plain HTTP request. docs/leases/openapi.yaml describes these calls.
struct HTTPCall: Sendable {
    /// The methods that take a list of items. Over plain HTTP, a request contains only one item, whose fields form the
    /// body.
    private static let bulkMethods = ["Claim", "Extend", "Revoke", "Check", "Wait", "Resolve", "Pin", "Unpin"]
    /// The method for each path.
    static let methods = Dictionary(
        uniqueKeysWithValues: (Self.bulkMethods + ["List", "Watch", "History"]).map {
            ("/lease/\($0.lowercased())", $0)
        } + [("/status", "Status")]
    )

    let request: RPCRequest
    /// Whether the request is a check without an expected holder, instance or token.
    private let isPlainCheck: Bool

    init(_ http: HTTPRequest) throws(RPCFailure) {
        // Reject requests from web pages, which have the header `Origin`. Otherwise a foreign site could act as the
        // user, because the browser adds the user's stored credentials to the site's requests.
        guard !http.headers.contains(name: "origin") else {
            throw .permissionDenied("requests from web pages are not accepted")
        }
        guard !http.hasQuery || http.path == "/status" else {
            throw .notValid(
                "this path has no query parameters: send all fields as a JSON object in the body of a POST request"
            )
        }
        let body: JSONValue
        do { body = http.method == .GET ? [:] : try JSONValue.parse(http.body) } catch {
            throw .notValid(error.description)
        }
        guard var item = body.object, let method = Self.methods[http.path] else {
            throw .notValid("the body must be a JSON object")
        }
        var parameters = JSONObject()
        parameters["timeout-ms"] = item["timeout-ms"]
        item["timeout-ms"] = nil
        parameters["leases"] = [.object(item)]
        let facade = method == "Status" ? Facade.cluster : .lease
        self.request = RPCRequest(
            id: 1,
            facade: facade.name,
            version: facade.version,
            method: method,
            params: Self.bulkMethods.contains(method) ? .object(parameters) : body
        )
        self.isPlainCheck = method == "Check" && ["holder", "instance", "token"].allSatisfy { item[$0] == nil }
    }

    /// Converts the result of the call into an HTTP response. The status reflects the outcome, for example 409 if
    /// another client holds the lease.
    func response(_ result: Result<RPCResult, RPCFailure>) -> HTTPResponse {
        if case .failure(let failure) = result { return HTTPResponse(failure) }
        if case .success(let answer) = result, !Self.bulkMethods.contains(self.request.method) {
            return HTTPResponse(.ok, contentType: "application/json", body: answer.text)
        }
        guard let answer = try? result.get().value, var item = answer["results"]?.array?.first?.object else {
            return HTTPResponse(.internalServerError, "the call has no result")
        }
        item["global-time-ms"] = answer["global-time-ms"]
        item["cursor"] = answer["cursor"]
        if let event = item["event"] { (item["outcome"], item["event"]) = (event, nil) }
        let status: HTTPResponseStatus =
            switch (item["outcome"]?.string, item["reason"]?.string) {
            case (nil, _) where item["error"]?["code"] == "model not found": .notFound
            case (nil, _), (_, "invalid"): .badRequest
            case _ where self.request.method == "Check": self.isPlainCheck || item["matches"] == true ? .ok : .conflict
            case ("applied", _), ("free", _), ("granted", _), ("changed", _): .ok
            case ("held", _), (_, "not-held"), (_, "no-session"), (_, "revoking"), (_, "not-applied"): .conflict
            case (_, "closed"): .serviceUnavailable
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
            case "model not found": .notFound
            case RPCFailure.quotaCode: .tooManyRequests
            default: .serviceUnavailable
            }
        self.init(status, json: failure.asItem, retryAfter: failure.info?["retry-after-ms"]?.int)
        if status == .unauthorized {
            self.headers = [
                "www-authenticate": "Basic realm=\"holdfast\", Bearer realm=\"holdfast\"", "connection": "close",
            ]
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
        message: "send the token of an account, as in: curl --oauth2-bearer TOKEN, or curl --user NAME:TOKEN"
    )
}
