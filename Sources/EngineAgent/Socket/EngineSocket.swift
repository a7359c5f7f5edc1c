import DependencyEngine
import Dispatch
import FoundationEssentials
import Glibc
import HoldfastUtilities
import HoldfastWire
import Logging
import NIOCore
import NIOPosix

/// Sends a line to the user of a command that waits.
typealias Notify = @Sendable (String) -> Void

/// Serves the Unix socket through which operators query and control the engine. It is not a worker, so it also works
/// while all workers are down.
///
/// Each request and each response is one line with a JSON message. There is no log-in: every user with permission to
/// open the socket can send commands.
struct EngineSocket: Sendable {
    let path: String
    let logger: Logger
    /// How long a client may take to send a request, or to read a response. Its connection is then closed. The limit
    /// must be much shorter than `longestAgentSilence`, because slow clients can delay other commands.
    var timeLimit = TimeAmount.seconds(15)
    /// Returns the JSON result of a call.
    let call: @Sendable (_ method: String, _ parameters: JSONValue, @escaping Notify) async throws -> [UInt8]
    /// Limits the memory for responses. Idle connections and commands that wait for a change do not count.
    let answers = ConcurrencyLimit(16)

    private static let longestLine = 64 * 1_024
    /// The maximum number of connections that are served at the same time. Further clients wait.
    static let maximumConnections = 256

    /// Serves the socket until the task is cancelled or its file is deleted.
    func serve() async throws {
        let group = MultiThreadedEventLoopGroup.singleton
        var status = stat()
        if lstat(self.path, &status) == 0 {
            guard status.st_mode & S_IFMT == S_IFSOCK else {
                throw ConfigurationError("\(self.path) is not a socket: use another path")
            }
            if AgentSockets.isListening(self.path) {
                throw ConfigurationError("another agent uses \(self.path): stop that agent first")
            }
            unlink(self.path)
        }
        let listener = try await ServerBootstrap(group: group)
            .pausingAfterFailedAccepts(logger: self.logger)
            .serverChannelOption(.backlog, value: 4_096)
            // Do not read from a connection until the agent begins to serve it.
            .childChannelOption(.autoRead, value: false)
            .bind(unixDomainSocketPath: self.path) { $0.eventLoop.makeSucceededFuture($0) }
        defer { unlink(self.path) }
        chmod(self.path, 0o600)
        async let _: Void = {
            try await self.waitForRemoval()
            try await listener.channel.close()
        }()
        try await listener.executeThenClose { connections in
            try await withThrowingTaskGroup(of: Void.self) { tasks in
                var taskCount = 0
                for try await connection in connections {
                    if taskCount == Self.maximumConnections { try await tasks.next() } else { taskCount += 1 }
                    // Ignore errors. They affect only this connection. Usually the client has disconnected.
                    tasks.addTask { try? await self.serve(connection) }
                }
                tasks.cancelAll()
            }
        }
    }

    private func waitForRemoval() async throws {
        let events = inotify_init1(Int32(IN_CLOEXEC | IN_NONBLOCK))
        // Watch the socket file's attributes to notice its removal, because a removal changes the file's link count.
        if events >= 0, inotify_add_watch(events, self.path, UInt32(IN_ATTRIB | IN_MOVE_SELF)) >= 0,
            access(self.path, F_OK) == 0
        {
            let changed = FirstResult<Void>()
            let source = DispatchSource.makeReadSource(fileDescriptor: events)
            source.setEventHandler { @Sendable in changed.complete(.success(())) }
            source.setCancelHandler { @Sendable in close(events) }
            source.activate()
            defer { source.cancel() }
            try await changed.valueUnlessCancelled()
        } else if events >= 0 {
            close(events)
        }
        // Poll until the socket file is gone. The file can still exist here for two reasons: inotify could not be used,
        // for example because the user has reached its limit, or inotify has reported a change other than the removal.
        while access(self.path, F_OK) == 0 { try await EngineClock.real.sleep(for: .seconds(1)) }
    }

    private func serve(_ channel: any Channel) async throws {
        let connection = try await channel.eventLoop.submit {
            // The client may have disconnected while it was waiting.
            guard channel.isActive else { throw ChannelError.alreadyClosed }
            let connection = try NIOAsyncChannel<ByteBuffer, Never>(wrappingChannelSynchronously: channel)
            try? channel.syncOptions?.setOption(.autoRead, value: true)
            return connection
        }.get()
        func beginTimeLimit() -> Scheduled<Void> {
            channel.eventLoop.scheduleTask(in: self.timeLimit) { channel.close(promise: nil) }
        }
        try await connection.executeThenClose { inbound, _ in
            var (received, limit) = (ByteBuffer(), beginTimeLimit())
            defer { limit.cancel() }
            for try await bytes in inbound {
                received.writeImmutableBuffer(bytes)
                while let length = received.readableBytesView.firstIndex(of: 10).map({ $0 - received.readerIndex }),
                    length <= Self.longestLine, let line = received.readSlice(length: length)
                {
                    received.moveReaderIndex(forwardBy: 1)
                    limit.cancel()
                    let request = Result { try JSONValue.parse(line) }
                    func answer() async throws {
                        let response = ByteBuffer(bytes: await self.response(to: request, on: channel) + [10])
                        limit = beginTimeLimit()
                        // This write ignores task cancellation, so that the command `stop` still gets its response
                        // while the agent shuts down.
                        try await channel.writeAndFlush(response)
                    }
                    if (try? request.get())?.waits == true {
                        try await answer()
                    } else {
                        try await self.answers.run(answer)
                    }
                }
                received.discardReadBytes()
                guard received.readableBytes <= Self.longestLine else { return }
            }
        }
    }

    /// Makes a call that waits for a change. Only the end of its connection cancels it. Empty lines show the command
    /// that the agent still responds.
    private func wait(for method: String, _ parameters: JSONValue, on channel: any Channel) async throws -> [UInt8] {
        @Sendable func send(_ line: [UInt8]) { channel.writeAndFlush(ByteBuffer(bytes: line + [10]), promise: nil) }
        send([])
        let call = Task(executorPreference: Engine.threads) {
            async let _: Void = {
                while (try? await EngineClock.real.sleep(for: .seconds(3))) != nil { send([]) }
            }()
            return try await self.call(method, parameters) { send(JSONValue(["notice": $0]).serialized) }
        }
        channel.closeFuture.whenComplete { _ in call.cancel() }
        return try await call.value
    }

    private func response(to parsed: Result<JSONValue, any Error>, on channel: any Channel) async -> [UInt8] {
        var id: Int64 = 0
        do {
            let request = try parsed.get()
            id = request["request-id"]?.int ?? 0
            guard request["type"]?.string == "Engine", let method = request["request"]?.string else {
                throw EngineControl.Failure(
                    code: "not implemented",
                    message: "only the facade Engine is available here"
                )
            }
            let parameters = request["params"] ?? [:]
            let answer =
                try await request.waits
                ? self.wait(for: method, parameters, on: channel) : self.call(method, parameters) { _ in }
            return Array(#"{"request-id":\#(id),"response":"#.utf8) + answer + [UInt8(ascii: "}")]
        } catch {
            let error = error as? EngineControl.Failure ?? EngineControl.Failure(code: "not valid", message: "\(error)")
            return JSONValue.object([
                "request-id": .int(id), "error": .string(error.message), "error-code": .string(error.code),
                "response": [:],
            ]).serialized
        }
    }
}

extension JSONValue {
    fileprivate var waits: Bool { self["request"]?.string.flatMap(AgentMethod.init)?.waits == true }
}

/// Calls `serve` until the task is cancelled. After a failure, logs a warning once and tries again every second.
func keepServing(_ what: String, logger: Logger, _ serve: () async throws -> Void) async {
    var hasWarned = false
    while !Task.isCancelled {
        do { try await serve() } catch {
            if !Task.isCancelled, !exchange(&hasWarned, with: true) { logger.warning("cannot serve \(what): \(error)") }
        }
        try? await EngineClock.real.sleep(for: .seconds(1))
    }
}
