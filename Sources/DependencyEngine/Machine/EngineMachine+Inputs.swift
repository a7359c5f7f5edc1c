/// Keeps the `inputs` of each manifold consistent with the lists of dependents in its providers. Each change takes
/// constant time.
extension EngineMachine {
    mutating func addInput(_ input: MachineNode.Input, to id: ManifoldID) {
        let dependent = MachineNode.Dependent(
            manifold: id,
            input: self.nodes[id].inputs.count,
            isAfter: input.kind == .after
        )
        var input = input
        input.position = self.changeDependents(of: input) { dependents in
            dependents.append(dependent)
            return dependents.count - 1
        }
        self.nodes[id].inputs.append(input)
    }

    /// Removes the input at `index`. The last input then moves to this index.
    mutating func removeInput(_ index: Int, of id: ManifoldID) {
        let input = self.nodes[id].inputs[index]
        if let moved = self.changeDependents(of: input, { $0.replaceWithLast(at: input.position) }) {
            self.nodes[moved.manifold].inputs[moved.input].position = input.position
        }
        if let moved = self.nodes[id].inputs.replaceWithLast(at: index) {
            self.changeDependents(of: moved) { $0[moved.position].input = index }
        }
        self.nameIndex.removed.append(input.provider)
    }

    private mutating func changeDependents<Result>(
        of input: MachineNode.Input,
        _ change: (inout [MachineNode.Dependent]) -> Result
    ) -> Result {
        if input.kind == .deferred { return change(&self.nodes[input.provider].deferredDependents) }
        return change(&self.nodes[input.provider].dependents)
    }
}

extension Array {
    /// Removes the element at `index`, and returns the element that has moved there. Nil if `index` was the last one.
    fileprivate mutating func replaceWithLast(at index: Int) -> Element? {
        let last = self.removeLast()
        guard index < self.count else { return nil }
        self[index] = last
        return last
    }
}
