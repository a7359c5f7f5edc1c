package import HoldfastWire

extension LeaseClient {
    /// Calls a method on any controller, and repeats the call after transient errors.
    @discardableResult
    package func call<Parameters, Response>(
        _ method: APIMethod<Parameters, Response>,
        _ parameters: Parameters,
        timeout: Duration = LeaseClient.defaultTimeout
    ) async throws -> Response {
        let params = try JSONValue(encoding: parameters)
        return try method.decode(
            await self.call(
                facade: method.facade,
                version: method.version,
                method: method.name,
                params: params,
                timeout: timeout
            )
        )
    }
}

extension ControllerConnection {
    /// Calls a method on this controller.
    @discardableResult
    package func call<Parameters, Response>(
        _ method: APIMethod<Parameters, Response>,
        _ parameters: Parameters,
        timeout: Duration = .seconds(30)
    ) async throws -> Response {
        let params = try JSONValue(encoding: parameters)
        return try method.decode(
            await self.call(
                facade: method.facade,
                version: method.version,
                method: method.name,
                params: params,
                timeout: timeout
            )
        )
    }
}

extension APIMethod {
    fileprivate func decode(_ response: JSONValue) throws(LeaseClientError) -> Response {
        do { return try response.decoded() } catch {
            throw LeaseClientError(
                .unknownReply,
                "cannot read the response to \(self.facade).\(self.name) (\(error)): use the same release for clients and controllers"
            )
        }
    }
}
