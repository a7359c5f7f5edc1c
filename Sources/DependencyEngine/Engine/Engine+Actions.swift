import Logging

extension Engine {
    /// Carries out the actions that `EngineMachine` has returned. Does not wait until workers have started or ended.
    func perform(_ actions: [MachineAction]) {
        // Keep the handle of a worker that has ended, because the handle contains recent log lines of the worker. If
        // the worker has failed, a later action in `actions` reports the failure together with these lines.
        var lastEnded: WorkerHandle?
        for action in actions {
            switch action {
            case .start(let id, let generation): self.start(id, generation)
            case .publish(let id):
                self.slots[id].cell.set(self.slots[id].output, generation: self.machine.nodes[id].generation)
            case .retract(let id): self.slots[id].cell.set(nil, generation: 0)
            case .deliver(let id, let input):
                for live in self.slots[id].live where live.input == input { self.fill(live.cell, input, of: id) }
            case .drain(let id): self.slots[id].handle?.request(.draining)
            case .stop(let id):
                self.slots[id].handle?.request(.stopping)
                for live in self.slots[id].live { live.cell.finish() }
            case .cancelStart(let id): self.slots[id].handle?.cancel(onlyStart: true)
            case .cancel(let id): self.slots[id].handle?.cancel()
            case .abandon(let id), .ended(let id):
                lastEnded = self.slots[id].handle
                for live in self.slots[id].live {
                    live.cell.finish()
                    self.ended.append(live.cell)
                }
                if let handle = self.slots[id].handle.take() { self.ended.append(handle) }
                if let output = self.slots[id].output.take() { self.ended.append(output) }
                self.slots[id].live = []
            case .event(let event): self.report(event, lastEnded)
            case .finished: self.finish()
            }
        }
    }

    /// Releases the workers that have ended, and their outputs. Their deinitializers are the user's code and may block, so
    /// they must not run on the engine's thread.
    func releaseEnded() {
        guard !self.ended.isEmpty else { return }
        let ended = self.ended
        self.ended = []
        Task.detached(executorPreference: WorkerThreads.shared) { withExtendedLifetime(ended) {} }
    }

    private func start(_ id: ManifoldID, _ generation: Int) {
        guard let manifold = self.machine.nodes[id].manifold else { return }
        let handle = WorkerHandle(
            id: id,
            manifold: manifold,
            log: WorkerLog(
                manifold: self.slots[id].cell.name,
                generation: generation,
                attempt: self.machine.nodes[id].failures.inARow + 1,
                engine: self.workerLog
            ),
            engine: self
        )
        self.slots[id].handle = handle
        handle.launch(self.inputValues(for: id))
    }

    private func inputValues(for id: ManifoldID) -> InputValues {
        let inputs = self.machine.nodes[id].inputs
        var sources: [InputValues.Source] = []
        var members: [InputValues.Member] = []
        sources.reserveCapacity(inputs.count)
        for (index, input) in inputs.enumerated() {
            let provider = self.slots[input.provider]
            if let group = self.machine.groupName(input) {
                guard input.isInUse, let value = provider.output else { continue }
                members.append(.init(group: group, name: provider.cell.name, value: value))
                continue
            }
            let value = input.isInUse ? provider.output : nil
            sources.append(.init(value: value, generation: input.generation, cell: provider.cell))
            if input.isLive {
                let cell = OutputCell(name: provider.cell.name)
                self.fill(cell, index, of: id)
                self.slots[id].live.append((index, cell))
            }
        }
        return InputValues(sources: sources, members: members, live: self.slots[id].live.map(\.cell), engine: self)
    }

    /// Copies the current value of a live input to `cell`, where the worker of `id` reads it. Empties the cell if the
    /// provider is not ready.
    private func fill(_ cell: OutputCell, _ input: Int, of id: ManifoldID) {
        let input = self.machine.nodes[id].inputs[input]
        let output = input.generation == 0 ? nil : self.slots[input.provider].output
        if let previous = cell.set(output, generation: input.generation) { self.ended.append(previous) }
    }

    // MARK: Events

    /// Converts `event` to an `EngineEvent`, and sends it to the log, the observers and the metrics.
    private func report(_ event: MachineEvent, _ lastEnded: WorkerHandle?) {
        // If a worker fails repeatedly with the same error, its recorded lines are logged only for the first time.
        let mayHaveLines =
            self.workerLog.recorderCapacity > 0 && !event.isRepeated
            && (event.kind == .failed || event.kind == .parked)
        // A log handler can change its level at any time.
        let isLogged = self.logger.logLevel <= event.logLevel
        // Return early if nothing would receive the event, because creating its texts takes time.
        guard mayHaveLines || self.metrics != nil || isLogged || self.events.hasObservers else { return }
        let engineEvent = self.machine.engineEvent(from: event)
        var lines: [FlightLine] = []
        if mayHaveLines, event.kind == .failed || engineEvent.error != nil, let id = event.manifold {
            for case let handle? in [lastEnded, self.slots[id].handle]
            where handle.id == id && handle.generation == event.generation {
                lines = handle.log.takeLines()
            }
        }
        self.events.send(engineEvent, isLogged: isLogged, recorded: lines)
        self.count(engineEvent)
    }
}
