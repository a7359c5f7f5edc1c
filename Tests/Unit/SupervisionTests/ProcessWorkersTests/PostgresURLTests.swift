import HoldfastExternalPrograms
import Testing

@Suite struct PostgresURLTests {
    @Test(
        "a program of another user gets the store without its password",
        arguments: [
            ("kubernetes", "kubernetes"), ("postgres://u:S3@a:1,[::1]:2/shop", "postgres://u@a:1,[::1]:2/shop"),
            ("postgresql:///shop?host=/run&password=S3&sslpassword=S3", "postgresql:///shop?host=/run"),
            ("postgres://u@db/shop", "postgres://u@db/shop"),
        ]
    )
    func valid(store: String, expected: String) { #expect(ServiceLease.withoutPasswords(store) == expected) }

    @Test(
        "a value whose password libpq could take for something else is not valid",
        arguments: [
            "postgres://u:S3@x@db", "postgres://u:S3/x@db", "postgres://u:S3/shop", "postgres://db?password=S3@x",
            "postgres://db/shop?user=me@x&password=S3", "postgres://u@db/shop&password=S3",
            "postgres://db?pass%77ord=S3", "postgresql+psycopg2://u:S3@db", "host=db password=S3",
        ]
    )
    func ambiguous(store: String) { #expect(ServiceLease.withoutPasswords(store) == "invalid") }
}
