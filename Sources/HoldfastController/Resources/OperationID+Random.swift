package import HoldfastLeases

extension OperationID {
    package static func random() -> OperationID {
        OperationID(high: UInt64.random(in: .min ... .max), low: UInt64.random(in: .min ... .max))
    }
}
