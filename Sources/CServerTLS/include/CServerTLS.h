/* The server's end of TLS, without I/O. This header hides BoringSSL's types, because their names conflict with those of OpenSSL. */
#include <stdbool.h>
#include <stddef.h>

typedef struct holdfast_tls_context holdfast_tls_context;
typedef struct holdfast_tls holdfast_tls;

/* Receives bytes that are valid only during the call. It must not call the functions of this header. */
typedef void (*holdfast_tls_append)(void *_Nonnull buffer, const void *_Nonnull bytes, size_t count);

/* Returns NULL after an error. The first three arguments are in PEM format. Thread-safe, like the context itself. */
holdfast_tls_context *_Nullable holdfast_tls_context_new(const char *_Nonnull chain, const char *_Nonnull key,
                                                         const char *_Nonnull authorities, const char *_Nonnull ciphers);
/* Connections keep their context alive. */
void holdfast_tls_context_free(holdfast_tls_context *_Nonnull context);

/* Returns a connection, or NULL after an error. The functions below call `append` to add bytes to their buffer arguments. */
holdfast_tls *_Nullable holdfast_tls_new(holdfast_tls_context *_Nonnull context, holdfast_tls_append _Nonnull append);
void holdfast_tls_free(holdfast_tls *_Nonnull tls);

/* Processes bytes from the client, which can end anywhere in a record. The caller must send `ciphertext` even after an error.
   Returns false after an error. */
bool holdfast_tls_receive(holdfast_tls *_Nonnull tls, const void *_Nullable bytes, size_t count, void *_Nonnull plaintext,
                          void *_Nonnull ciphertext);
/* Encrypts bytes after the handshake. Returns false after an error. */
bool holdfast_tls_send(holdfast_tls *_Nonnull tls, const void *_Nullable bytes, size_t count, void *_Nonnull ciphertext);
/* Writes the alert close_notify. */
void holdfast_tls_close(holdfast_tls *_Nonnull tls, void *_Nonnull ciphertext);

bool holdfast_tls_is_established(holdfast_tls *_Nonnull tls);
bool holdfast_tls_is_closed_by_client(holdfast_tls *_Nonnull tls);
/* Writes the client's certificate in DER format, if there is one. Before the end of the handshake, it may be unverified. */
void holdfast_tls_client_certificate(holdfast_tls *_Nonnull tls, void *_Nonnull der);

/* Returns the name of this thread's error, such as CERTIFICATE_VERIFY_FAILED, and clears the error. */
const char *_Nonnull holdfast_tls_take_error(void);
