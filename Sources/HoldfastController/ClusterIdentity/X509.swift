import FoundationEssentials
import HoldfastCOpenSSL
import HoldfastUtilities

/// Thrown if a call of an OpenSSL function fails.
struct OpenSSLError: Error {
    /// Clears OpenSSL's error queue for this thread, so that later calls do not report old errors.
    init() { ERR_clear_error() }
}

/// A private key and the public key that belongs to it.
final class PrivateKey {
    fileprivate let pointer: OpaquePointer

    /// Creates a random key for the elliptic curve P-256.
    init() throws(OpenSSLError) {
        let context = EVP_PKEY_CTX_new_id(EVP_PKEY_EC, nil)
        defer { EVP_PKEY_CTX_free(context) }
        var key: OpaquePointer?
        guard EVP_PKEY_keygen_init(context) == 1,
            EVP_PKEY_CTX_set_ec_paramgen_curve_nid(context, NID_X9_62_prime256v1) == 1,
            EVP_PKEY_keygen(context, &key) == 1, let key
        else { throw OpenSSLError() }
        self.pointer = key
    }

    init(pem: String) throws(OpenSSLError) {
        // Pass a function that returns no password. Otherwise OpenSSL would ask for the password of an encrypted key on
        // the terminal.
        let key = withBuffer(of: pem) { PEM_read_bio_PrivateKey($0, nil, { _, _, _, _ in -1 }, nil) }
        guard let key else { throw OpenSSLError() }
        self.pointer = key
    }

    deinit { EVP_PKEY_free(self.pointer) }

    func pem() throws(OpenSSLError) -> String {
        try text { PEM_write_bio_PKCS8PrivateKey($0, self.pointer, nil, nil, 0, nil, nil) }
    }
}

/// An X.509 certificate.
final class Certificate {
    private let pointer: OpaquePointer

    init(pem: String) throws(OpenSSLError) {
        guard let certificate = withBuffer(of: pem, { PEM_read_bio_X509($0, nil, nil, nil) }) else {
            throw OpenSSLError()
        }
        self.pointer = certificate
    }

    init(der: [UInt8]) throws(OpenSSLError) {
        let certificate = der.withUnsafeBufferPointer { bytes in
            var start = bytes.baseAddress
            return d2i_X509(nil, &start, bytes.count)
        }
        guard let certificate else { throw OpenSSLError() }
        self.pointer = certificate
    }

    /// Creates and signs a certificate.
    ///
    /// - Parameters:
    ///   - name: the common name of the subject.
    ///   - issuer: the authority's certificate, or `nil` for a self-signed certificate.
    ///   - issuerKey: the authority's key, or `key` for a self-signed certificate.
    ///   - extensions: names and values as in OpenSSL's configuration files, see `x509v3_config(5)`.
    init(
        name: String,
        key: PrivateKey,
        validity: ClosedRange<Date>,
        issuer: Certificate?,
        issuerKey: PrivateKey,
        extensions: KeyValuePairs<String, String>
    ) throws(OpenSSLError) {
        guard let certificate = X509_new() else { throw OpenSSLError() }
        self.pointer = certificate
        let issuerPointer = issuer?.pointer ?? certificate
        let subject = X509_NAME_new()
        defer { X509_NAME_free(subject) }
        guard X509_set_version(certificate, Int(X509_VERSION_3)) == 1,
            ASN1_INTEGER_set_uint64(X509_get_serialNumber(certificate), .random(in: 1...UInt64(Int64.max))) == 1,
            ASN1_TIME_set(X509_getm_notBefore(certificate), time_t(validity.lowerBound.timeIntervalSince1970)) != nil,
            ASN1_TIME_set(X509_getm_notAfter(certificate), time_t(validity.upperBound.timeIntervalSince1970)) != nil,
            X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_UTF8, name, -1, -1, 0) == 1,
            X509_set_subject_name(certificate, subject) == 1,
            X509_set_issuer_name(certificate, X509_get_subject_name(issuerPointer)) == 1,
            X509_set_pubkey(certificate, key.pointer) == 1
        else { throw OpenSSLError() }
        var context = X509V3_CTX()
        X509V3_set_ctx(&context, issuerPointer, certificate, nil, nil, 0)
        for (name, value) in extensions {
            let content = X509V3_EXT_nconf(nil, &context, name, value)
            defer { X509_EXTENSION_free(content) }
            guard let content, X509_add_ext(certificate, content, -1) == 1 else { throw OpenSSLError() }
        }
        guard X509_sign(certificate, issuerKey.pointer, EVP_sha256()) > 0 else { throw OpenSSLError() }
    }

    deinit { X509_free(self.pointer) }

    func pem() throws(OpenSSLError) -> String { try text { PEM_write_bio_X509($0, self.pointer) } }

    /// Reads all certificates in a PEM text. There must be at least one.
    static func all(in pem: String) throws(OpenSSLError) -> [Certificate] {
        let begin = "-----BEGIN CERTIFICATE-----"
        let parts = ("\n" + pem).split(separator: begin, omittingEmptySubsequences: false).dropFirst()
        guard !parts.isEmpty else { throw OpenSSLError() }
        return try parts.map { part throws(OpenSSLError) in try Certificate(pem: begin + part) }
    }

    /// The SHA-256 hash of the certificate, in hexadecimal digits.
    var fingerprint: String {
        var digest = [UInt8](repeating: 0, count: 32)
        X509_digest(self.pointer, EVP_sha256(), &digest, nil)
        return Hexadecimal.text(digest)
    }

    func isSigned(by authority: Certificate) -> Bool {
        defer { ERR_clear_error() }
        return X509_verify(self.pointer, X509_get0_pubkey(authority.pointer)) == 1
    }

    func isValid(for host: String) -> Bool {
        (isIPAddress(host) ? X509_check_ip_asc(self.pointer, host, 0) : X509_check_host(self.pointer, host, 0, 0, nil))
            == 1
    }

    func belongs(to key: PrivateKey) -> Bool {
        defer { ERR_clear_error() }
        return X509_check_private_key(self.pointer, key.pointer) == 1
    }

    /// Whether the TLS libraries of controllers and clients support the certificate's key.
    var hasSupportedKey: Bool {
        defer { ERR_clear_error() }
        guard let key = X509_get0_pubkey(self.pointer) else { return false }
        switch EVP_PKEY_get_base_id(key) {
        case EVP_PKEY_RSA: return (2_048...8_192).contains(EVP_PKEY_get_bits(key))
        case EVP_PKEY_ED25519: return true
        case EVP_PKEY_EC:
            var (curve, isExplicit) = ([CChar](repeating: 0, count: 64), Int32(0))
            EVP_PKEY_get_group_name(key, &curve, curve.count, nil)
            EVP_PKEY_get_int_param(key, "decoded-from-explicit", &isExplicit)
            return isExplicit == 0 && [NID_X9_62_prime256v1, NID_secp384r1, NID_secp521r1].contains(OBJ_sn2nid(curve))
        default: return false
        }
    }

    /// Whether the extensions allow a TLS server to sign with the key.
    var isForServers: Bool {
        X509_check_purpose(self.pointer, X509_PURPOSE_SSL_SERVER, 0) == 1
            && X509_get_key_usage(self.pointer) & UInt32(KU_DIGITAL_SIGNATURE) != 0
    }

    var notBefore: Date { Self.date { ASN1_TIME_to_tm(X509_get0_notBefore(self.pointer), &$0) } }
    var notAfter: Date { Self.date { ASN1_TIME_to_tm(X509_get0_notAfter(self.pointer), &$0) } }

    /// Converts the `tm` that `read` fills in to a date. The parameter is a closure instead of an OpenSSL time, because
    /// the Swift type of such a time depends on the version of OpenSSL.
    private static func date(_ read: (inout tm) -> Int32) -> Date {
        var parts = tm()
        // If the time cannot be read, the result is in the year 1899. So a certificate whose end date cannot be read
        // counts as expired.
        _ = read(&parts)
        return Date(timeIntervalSince1970: TimeInterval(timegm(&parts)))
    }

    /// The URIs among the subject's alternative names.
    var uris: [String] {
        guard let names = X509_get_ext_d2i(self.pointer, NID_subject_alt_name, nil, nil) else { return [] }
        let stack = OpaquePointer(names)
        defer { GENERAL_NAMES_free(stack) }
        return (0..<max(OPENSSL_sk_num(stack), 0)).compactMap { index in
            guard let name = OPENSSL_sk_value(stack, index)?.assumingMemoryBound(to: GENERAL_NAME.self).pointee,
                name.type == GEN_URI, let uri = name.d.uniformResourceIdentifier
            else { return nil }
            let bytes = UnsafeBufferPointer(start: ASN1_STRING_get0_data(uri), count: Int(ASN1_STRING_length(uri)))
            return String(validating: bytes, as: UTF8.self)
        }
    }
}

/// Whether `host` is an IPv4 or IPv6 address rather than a name.
func isIPAddress(_ host: String) -> Bool {
    let address = a2i_IPADDRESS(host)
    defer { ASN1_OCTET_STRING_free(address) }
    ERR_clear_error()
    return address != nil
}

func sha256(_ text: String) -> [UInt8] {
    var digest = [UInt8](repeating: 0, count: 32)
    let bytes = Array(text.utf8)
    precondition(EVP_Digest(bytes, bytes.count, &digest, nil, EVP_sha256(), nil) == 1, "SHA-256 is not available")
    return digest
}

// MARK: Buffers of OpenSSL

private func withBuffer<Value>(of text: String, _ body: (OpaquePointer?) -> Value) -> Value {
    let bytes = Array(text.utf8)
    return bytes.withUnsafeBytes { bytes in
        let buffer = BIO_new_mem_buf(bytes.baseAddress, Int32(bytes.count))
        defer { BIO_free(buffer) }
        return body(buffer)
    }
}

/// Returns the text that `write` writes into an OpenSSL buffer. Throws if `write` does not return 1.
private func text(_ write: (OpaquePointer?) -> Int32) throws(OpenSSLError) -> String {
    let buffer = BIO_new(BIO_s_mem())
    defer { BIO_free(buffer) }
    guard write(buffer) == 1 else { throw OpenSSLError() }
    var bytes = [UInt8](repeating: 0, count: BIO_ctrl_pending(buffer))
    guard BIO_read(buffer, &bytes, Int32(bytes.count)) == Int32(bytes.count) else { throw OpenSSLError() }
    return String(decoding: bytes, as: UTF8.self)
}
