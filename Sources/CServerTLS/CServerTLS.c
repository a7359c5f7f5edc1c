#include "CServerTLS.h"

/* The BoringSSL that SwiftNIO SSL contains. Only this file uses it directly; see "TLS" in docs/architecture.md. */
#include <CNIOBoringSSL.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

struct holdfast_tls {
    SSL *ssl;
    holdfast_tls_append append;
    /* The arguments of the current call to receive, send or close. BoringSSL uses them through `read_input` and `write_output`. */
    const char *input;
    size_t input_count;
    void *ciphertext;
};

/* MARK: Contexts */

static int trust(SSL_CTX *context, X509 *certificate) {
    return X509_STORE_add_cert(SSL_CTX_get_cert_store(context), certificate);
}

static int add_to_chain(SSL_CTX *context, X509 *certificate) {
    return SSL_CTX_get0_certificate(context) ? SSL_CTX_add1_chain_cert(context, certificate)
                                             : SSL_CTX_use_certificate(context, certificate);
}

/* Calls `add` for each certificate. Fails if there is none, or if one is invalid. */
static bool add_certificates(SSL_CTX *context, const char *pem, int (*add)(SSL_CTX *, X509 *)) {
    BIO *text = BIO_new_mem_buf(pem, -1);
    bool added = false;
    for (X509 *certificate; text && (certificate = PEM_read_bio_X509(text, NULL, NULL, NULL));) {
        added = add(context, certificate);
        X509_free(certificate);
        if (!added) break;
    }
    BIO_free(text);
    /* BoringSSL reports the end of the text as this error. */
    if (!added || ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE) return false;
    ERR_clear_error();
    return true;
}

static bool use_key(SSL_CTX *context, const char *pem) {
    BIO *text = BIO_new_mem_buf(pem, -1);
    EVP_PKEY *key = text ? PEM_read_bio_PrivateKey(text, NULL, NULL, NULL) : NULL;
    bool used = key && SSL_CTX_use_PrivateKey(context, key) && SSL_CTX_check_private_key(context);
    EVP_PKEY_free(key);
    BIO_free(text);
    return used;
}

holdfast_tls_context *holdfast_tls_context_new(const char *chain, const char *key, const char *authorities,
                                               const char *ciphers) {
    /* The default also allows P-384, with which a client could make each handshake several times as expensive. */
    static const uint16_t groups[] = {SSL_GROUP_X25519_MLKEM768, SSL_GROUP_X25519, SSL_GROUP_SECP256R1};
    ERR_clear_error();
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    if (!context) return NULL;
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
    /* Clients resume sessions with tickets, which need no memory on the server. */
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    if (SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION) && SSL_CTX_set_cipher_list(context, ciphers) &&
        SSL_CTX_set1_group_ids(context, groups, sizeof groups / sizeof *groups) &&
        add_certificates(context, chain, add_to_chain) && use_key(context, key) &&
        add_certificates(context, authorities, trust)) {
        return (holdfast_tls_context *)context;
    }
    SSL_CTX_free(context);
    return NULL;
}

void holdfast_tls_context_free(holdfast_tls_context *context) { SSL_CTX_free((SSL_CTX *)context); }

/* MARK: A BIO without buffers. BoringSSL's own memory BIO never shrinks its buffer. */

static int read_input(BIO *bio, char *bytes, int capacity) {
    holdfast_tls *tls = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (tls->input_count == 0) {
        BIO_set_retry_read(bio);
        return -1;
    }
    size_t count = tls->input_count < (size_t)capacity ? tls->input_count : (size_t)capacity;
    memcpy(bytes, tls->input, count);
    tls->input += count;
    tls->input_count -= count;
    return (int)count;
}

static int write_output(BIO *bio, const char *bytes, int count) {
    holdfast_tls *tls = BIO_get_data(bio);
    tls->append(tls->ciphertext, bytes, count);
    return count;
}

static long control(BIO *bio, int command, long number, void *pointer) { return command == BIO_CTRL_FLUSH; }

static BIO_METHOD *method;

static void create_method(void) {
    method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "holdfast");
    if (!method) abort();
    BIO_meth_set_read(method, read_input);
    BIO_meth_set_write(method, write_output);
    BIO_meth_set_ctrl(method, control);
}

/* MARK: Connections */

holdfast_tls *holdfast_tls_new(holdfast_tls_context *context, holdfast_tls_append append) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, create_method);
    holdfast_tls *tls = malloc(sizeof *tls);
    SSL *ssl = SSL_new((SSL_CTX *)context);
    BIO *bio = BIO_new(method);
    if (!tls || !ssl || !bio) {
        free(tls);
        SSL_free(ssl);
        BIO_free(bio);
        return NULL;
    }
    *tls = (holdfast_tls){.ssl = ssl, .append = append};
    BIO_set_data(bio, tls);
    BIO_set_init(bio, 1);
    SSL_set_bio(ssl, bio, bio);
    SSL_set_accept_state(ssl);
    SSL_set_shed_handshake_config(ssl, 1);
    return tls;
}

void holdfast_tls_free(holdfast_tls *tls) {
    SSL_free(tls->ssl);
    free(tls);
}

bool holdfast_tls_receive(holdfast_tls *tls, const void *bytes, size_t count, void *plaintext, void *ciphertext) {
    tls->input = bytes;
    tls->input_count = count;
    tls->ciphertext = ciphertext;
    char record[SSL3_RT_MAX_PLAIN_LENGTH];
    while (tls->input_count > 0 || SSL_has_pending(tls->ssl)) {
        int result = SSL_read(tls->ssl, record, sizeof record);
        if (result <= 0) {
            tls->input_count = 0;
            int error = SSL_get_error(tls->ssl, result);
            return error == SSL_ERROR_WANT_READ || error == SSL_ERROR_ZERO_RETURN;
        }
        tls->append(plaintext, record, result);
    }
    return true;
}

bool holdfast_tls_send(holdfast_tls *tls, const void *bytes, size_t count, void *ciphertext) {
    tls->ciphertext = ciphertext;
    return count == 0 || (count <= INT32_MAX && SSL_write(tls->ssl, bytes, (int)count) > 0);
}

void holdfast_tls_close(holdfast_tls *tls, void *ciphertext) {
    tls->ciphertext = ciphertext;
    if (SSL_shutdown(tls->ssl) < 0) ERR_clear_error();
}

bool holdfast_tls_is_established(holdfast_tls *tls) { return SSL_is_init_finished(tls->ssl); }

bool holdfast_tls_is_closed_by_client(holdfast_tls *tls) { return SSL_get_shutdown(tls->ssl) & SSL_RECEIVED_SHUTDOWN; }

void holdfast_tls_client_certificate(holdfast_tls *tls, void *der) {
    const CRYPTO_BUFFER *leaf = sk_CRYPTO_BUFFER_value(SSL_get0_peer_certificates(tls->ssl), 0);
    if (leaf) tls->append(der, CRYPTO_BUFFER_data(leaf), CRYPTO_BUFFER_len(leaf));
}

const char *holdfast_tls_take_error(void) {
    const char *name = ERR_reason_error_string(ERR_peek_last_error());
    ERR_clear_error();
    return name ? name : "unknown error";
}
