import HoldfastWire
import Testing

@testable import leaseclaimer

@Suite("Simple JSON values")
struct SimpleValueTests {
    @Test(
        "an expected text is skipped completely or not at all",
        arguments: [("[1,", 3), ("[1,2", 3), ("[1", 0), ("[2,", 0), (" [1,", 0)]
    )
    func exactText(text: String, skipped: Int) {
        let bytes = Array(text.utf8)
        var reader = JSONReader()
        let isSkipped = reader.skip(exactly: "[1,", in: bytes.span)
        #expect(isSkipped == (skipped > 0) && reader.index == skipped)
    }
}
