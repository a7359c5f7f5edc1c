extension Engine {
    /// The number of messages for one call of `prefetch`.
    static let prefetchedMessages = 32

    /// Loads the data for these messages into the processor's cache. This changes nothing.
    ///
    /// With thousands of manifolds, the engine would otherwise spend a third of its time waiting for memory. The reads within each
    /// loop do not depend on each other, so the processor can wait for several of them at once.
    ///
    /// This reads the properties that were slowest in a profile of `make bench ONLY=engine`. It reads at most four providers or
    /// dependents of each manifold, so that a manifold with thousands of them causes little additional work.
    func prefetch(for messages: ArraySlice<EngineMessage>) {
        var senders: [ManifoldID] = []
        senders.reserveCapacity(messages.count)
        for case .worker(let id, _, _) in messages { senders.append(id) }
        self.prefetch(senders)
        var affected: [ManifoldID] = []
        affected.reserveCapacity(4 * senders.count)
        for id in senders {
            // The end of a worker can stop its providers, and its start can start its dependents.
            if self.machine.nodes[id].isStopRequested {
                for input in self.machine.nodes[id].inputs.prefix(4) { affected.append(input.provider) }
            } else {
                for dependent in self.machine.nodes[id].dependents.prefix(4) { affected.append(dependent.manifold) }
            }
        }
        self.prefetch(affected)
    }

    private func prefetch(_ ids: [ManifoldID]) {
        var sum = 0
        func read(_ value: Bool) { sum &+= value ? 1 : 0 }
        for id in ids {
            read(self.machine.nodes[id].manifold == nil)
            read(self.machine.nodes[id].isRunning)
            read(self.machine.nodes[id].generation == 0)
            read(self.machine.history[id].firstStart == nil)
            read(self.slots[id].isPublished)
        }
        // The nodes and slots are now in the cache. Read the arrays, declarations and handles that they point to.
        for id in ids {
            read(self.machine.nodes[id].inputs.isEmpty)
            read(self.machine.nodes[id].dependents.isEmpty)
            read(self.machine.nodes[id].readiness.isSignalled)
            read(self.machine.nodes[id].manifold?.startDeadline == nil)
            read(self.machine.nodes[id].manifold?.releasesInputs == true)
            read(self.slots[id].handle?.id == id)
        }
        // A manifold that starts also needs its other providers.
        for id in ids where !self.machine.nodes[id].hasInstance {
            for index in 0..<min(self.machine.nodes[id].inputs.count, 4) {
                let provider = self.machine.nodes[id].inputs[index].provider
                read(self.machine.nodes[provider].isReady)
                read(self.slots[provider].isPublished)
            }
        }
        self.prefetchedSum = sum
    }
}
