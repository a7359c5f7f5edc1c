import HoldfastUtilities
import Logging

extension EngineRunner {
    /// Carries out the actions that `EngineMachine` has returned. Does not wait until workers have started or ended.
    func perform(_ actions: [MachineAction]) {
        for action in actions {
            switch action {
            case .start(let id, let generation): self.start(id, generation)
            case .publish(let id):
                self.slots[id].isPublished = true
                self.slots[id].cell?.set(self.slots[id].output, generation: self.machine.nodes[id].generation)
            case .retract(let id): self.retract(id)
            case .beginRound(let id): self.slots[id].handle?.tasks.beginRound()
            case .roundFailed(let id): self.metrics?.countFailedRound(of: self.machine.nodes[id].name)
            case .lastRunIsKnown(let id):
                guard self.metrics != nil else { continue }
                let time = self.machine.schedule(of: id)?.lastRun.map(self.clock.unixTime)
                self.metrics?.setLastSuccess(of: self.machine.nodes[id].name, to: time ?? 0)
            case .drain(let id): self.slots[id].handle?.request(.draining)
            case .stop(let id):
                if !self.machine.fatalErrors.isEmpty || self.machine.nodes[id].stopFollowsFailure {
                    self.slots[id].handle?.tasks.state.withLock { $0.followsFailure = true }
                }
                self.slots[id].handle?.request(.stopping)
            case .cancelStart(let id): self.slots[id].handle?.cancel(onlyStart: true)
            case .cancel(let id): self.slots[id].handle?.cancel()
            case .abandon(let id), .ended(let id):
                if let handle = self.slots[id].handle.take() {
                    // This does nothing for a worker that has ended, because it has already left its coverages.
                    self.abandon(handle, in: handle.coverages)
                    if let own = handle.tasks.state.withLock({ $0.ownCoverage }) {
                        for probe in own.users where probe is HolderProbe { self.abandon(probe, in: [own]) }
                    }
                    self.ended.workers.append(handle)
                }
                self.retract(id)
                if let output = self.slots[id].output.take() { self.ended.values.append(output) }
                for wait in exchange(&self.slots[id].endWaits, with: []) { self.endWait(wait) }
            case .cancelLoans(let id):
                for loan in self.slots[id].loans.values {
                    loan.lender.tasks.state.withLock { $0.hasCancelledLoans = true }
                    loan.cancel()
                }
            case .abandonLoans(let id):
                for loan in exchange(&self.slots[id].loans, with: [:]).values {
                    self.abandon(loan, in: loan.coverages)
                    loan.lender.endActivity(isLoan: true)
                }
            case .event(let event):
                if event.kind == .engine, event.engineState == .stopping { self.stopWaitingForAbandoned() }
                self.report(event)
            case .finished: self.finish()
            case .obstacle, .stopsBegan: break
            }
        }
        self.wakeWaiters(after: actions)
    }

    private func retract(_ id: ManifoldID) {
        guard exchange(&self.slots[id].isPublished, with: false) else { return }
        self.slots[id].cell?.set(nil, generation: 0)
    }

    /// Releases the workers that have ended, and their outputs. Their deinitializers are the user's code and may block,
    /// so they must not run on the engine's thread.
    func releaseEnded() {
        guard !self.ended.workers.isEmpty || !self.ended.values.isEmpty else { return }
        // Pass them in a box, because this thread could otherwise drop the last reference.
        let box = Locked(Optional(exchange(&self.ended, with: ([], []))))
        WorkerThreads.shared.call { withExtendedLifetime(box.withLock { $0.take() }) {} }
    }

    private func start(_ id: ManifoldID, _ generation: Int) {
        guard let manifold = self.machine.nodes[id].manifold else { return }
        let handle = WorkerHandle(
            id: id,
            manifold: manifold,
            log: WorkerLog(
                manifold: self.machine.nodes[id].name,
                generation: generation,
                attempt: self.machine.nodes[id].failures.inARow + 1,
                engine: self.workerLog
            ),
            engine: self,
            coverages: self.coverages(of: self.machine.nodes[id].permit.tenures)
        )
        self.slots[id].handle = handle
        if !handle.coverages.isEmpty {
            handle.tasks.state.withLock { $0.installTenures = self.machine.nodes[id].permit.installTenures }
        }
        handle.setInputs(self.inputValues(for: id))
        self.unlaunched.append(handle)
    }

    private func inputValues(for id: ManifoldID) -> [InputValues.Entry] {
        let inputs = self.machine.nodes[id].inputs
        var entries: [InputValues.Entry] = []
        entries.reserveCapacity(inputs.count)
        for input in inputs {
            let name = self.machine.nodes[input.provider].name
            let content: InputValues.Entry.Content
            if input.isHandle {
                content = .deferred(self.cell(of: input.provider))
            } else if input.isInUse, let output = self.slots[input.provider].output {
                let group = input.group == nil ? nil : self.machine.groupName(input)
                content = group.map { .member(output, group: $0) } ?? .value(output)
            } else {
                continue
            }
            entries.append(InputValues.Entry(provider: name, content: content))
        }
        if self.machine.nodes[id].manifold?.needsEngine == true {
            let engine = Engine(self, owner: self.machine.caller(id), worker: self.slots[id].handle?.log)
            entries.append(InputValues.Entry(provider: "", content: .engine(engine)))
        }
        return entries
    }

    /// Returns the cell from which deferred handles read the manifold's output. Creates the cell at the first call.
    private func cell(of id: ManifoldID) -> OutputCell {
        if let cell = self.slots[id].cell { return cell }
        let cell = OutputCell(name: self.machine.nodes[id].name)
        if self.slots[id].isPublished {
            cell.set(self.slots[id].output, generation: self.machine.nodes[id].generation)
        }
        self.slots[id].cell = cell
        return cell
    }

    // MARK: Events

    /// Converts `event` to an `EngineEvent`, and sends it to the log, the observers and the metrics.
    private func report(_ event: MachineEvent) {
        // Read the log level for each event, because a log handler can change its level at any time.
        let isLogged = self.logger.logLevel <= event.logLevel
        // Return early if nothing would receive the event, because building the event's strings takes time.
        guard self.metrics != nil || isLogged || self.events.hasObservers else { return }
        let engineEvent = self.machine.engineEvent(from: event)
        self.events.send(engineEvent)
        if isLogged {
            var entry = LogEntry(event: engineEvent)
            switch self.wording.line(for: engineEvent, of: self.machine.summary(for: event)) {
            case .standard: break
            case .hidden: entry.level = .debug
            case .text(let message): entry.message = message
            }
            self.events.log(entry)
        }
        self.count(engineEvent)
    }
}
