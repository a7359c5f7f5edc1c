import HoldfastUtilities

/// Lets a test measure the work of `EngineMachine` without a clock. A *step* is one read of a `Counted` property.
enum StepCounter {
    @TaskLocal static var current: Locked<Int>?
}

/// Counts the reads of a property in `StepCounter`. A release build counts nothing.
@propertyWrapper
package struct Counted<Value: Sendable>: Sendable {
    private var value: Value

    package init(wrappedValue: Value) { self.value = wrappedValue }

    package var wrappedValue: Value {
        get {
            #if DEBUG
                StepCounter.current?.withLock { $0 += 1 }
            #endif
            return self.value
        }
        set { self.value = newValue }
    }
}
