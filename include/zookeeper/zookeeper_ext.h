/*
 * What Apache's C client lacks and its Java client has: persistent watches, the connection's identities, the
 * session's ephemerals, the number of descendants, and creation with a Stat or a time to live within a multi.
 * zookeeper_init_ext has its security settings and timeouts. The rules of zookeeper.h hold here too.
 */
#ifndef ZOOKEEPER_EXT_H_
#define ZOOKEEPER_EXT_H_

#include "zookeeper.h"

#ifdef __cplusplus
extern "C" {
#endif

/* What servers from 3.9 on may also answer; zookeeper.h has no names for them. */
enum ZOO_EXT_ERRORS { ZREQUESTTIMEOUT = -122, ZQUOTAEXCEEDED = -125 };

/* How a persistent watch looks at the tree: at the node and its children, or at all below it. */
typedef enum { ZADDWATCH_PERSISTENT = 0, ZADDWATCH_PERSISTENT_RECURSIVE = 1 } ZooAddWatchMode;

/* More types for zoo_aremove_watches and its kin. Within ZooWatcherType they would make an existing switch incomplete.
 * The enumerators are for binding generators; the macros give them the type of the parameter. */
enum { ZWATCHTYPE_PERSISTENT = 4, ZWATCHTYPE_PERSISTENT_RECURSIVE = 5 };
#define ZWATCHTYPE_PERSISTENT ((ZooWatcherType)4)
#define ZWATCHTYPE_PERSISTENT_RECURSIVE ((ZooWatcherType)5)

/*
 * Options of zookeeper_init_ext. Start from ZOO_OPTIONS_INIT, or fill the structure with zeros and set size. 0 and NULL
 * are the defaults, and flags are 0 or 1. Later versions only append members. Strings are copied; files are PEM.
 *
 * The files are read for each connection. An older library rejects unknown members that are set.
 *
 * Use absolute paths for TLS files if the application changes its working directory, as daemon does. If several host
 * names in the connect string resolve to the same address and port, the client treats them as one server and uses the
 * last name. Behind a proxy that routes by SNI, each server therefore needs its own port or address.
 *
 * A request that exceeds request_timeout_ms may still have been executed. As in Java, the client reconnects, and other
 * outstanding requests get ZCONNECTIONLOSS. zoo_add_auth has no timeout.
 *
 * The timers for request_timeout_ms and client_side_expiry can fire late while SASL waits for a KDC or password, and
 * during DNS lookups in the single-threaded library. Client-side expiry comes too late to protect a lock: a lock holder
 * must stop working as soon as it receives ZOO_CONNECTING_STATE.
 */
typedef struct zoo_options {
    size_t size;                        /* sizeof(zoo_options_t) */
    log_callback_fn log_callback;
    int tls;                            /* TLS 1.2 or later, with SNI and host name verification */
    int tls_skip_hostname_verification; /* accepts any certificate that the CA has issued */
    const char *tls_ca_file;            /* required with tls; no other CA is trusted */
    const char *tls_cert_file;          /* the client's certificate chain */
    const char *tls_key_file;           /* default: tls_cert_file */
    const char *tls_key_password;
    const char *tls_server_name;        /* for SNI and verification; default: each server's name in host */
    /* As for zookeeper_init_sasl. service defaults to "zookeeper". host defaults to each server's name, or to
     * "zk-sasl-md5" if mechlist is "DIGEST-MD5". */
    const struct zoo_sasl_params *sasl;
    int client_side_expiry;             /* expires the session after 4/3 of its timeout without a server */
    int request_timeout_ms;             /* an overdue request gets ZREQUESTTIMEOUT, and the client reconnects */
} zoo_options_t;

#define ZOO_OPTIONS_INIT { sizeof(zoo_options_t), NULL, 0, 0, NULL, NULL, NULL, NULL, NULL, NULL, 0, 0 }

/*
 * zookeeper_init with options, which may be NULL. On failure it returns NULL, sets errno (EINVAL for a bad option), and
 * writes a message that names the option to the log and, truncated to error_len bytes, to error unless that is NULL.
 */
ZOOAPI zhandle_t *zookeeper_init_ext(const char *host, watcher_fn fn, int recv_timeout, const clientid_t *clientid,
                                     void *context, int flags, const zoo_options_t *options, char *error,
                                     int error_len);

typedef void (*client_info_completion_t)(int rc, const struct ClientInfo_vector *infos, const void *data);
typedef void (*number_completion_t)(int rc, int number, const void *data);

/* Tells the watcher of every change until it is removed; never of ZOO_CHILD_EVENT when recursive. */
ZOOAPI int zoo_aadd_watch(zhandle_t *zh, const char *path, ZooAddWatchMode mode, watcher_fn watcher, void *watcherCtx,
                          void_completion_t completion, const void *data);
/* As whom the server knows this connection. */
ZOOAPI int zoo_awho_am_i(zhandle_t *zh, client_info_completion_t completion, const void *data);
/* The paths of this session's ephemerals that begin with prefix. */
ZOOAPI int zoo_aget_ephemerals(zhandle_t *zh, const char *prefix, strings_completion_t completion, const void *data);
/* How many nodes there are below path. */
ZOOAPI int zoo_aget_all_children_number(zhandle_t *zh, const char *path, number_completion_t completion,
                                        const void *data);

/*
 * For zoo_multi: create with a Stat, and with a time to live (ms, 1 to 2^40 - 1; the modes ZOO_PERSISTENT_WITH_TTL and
 * ZOO_PERSISTENT_SEQUENTIAL_WITH_TTL). The results of both have a Stat: set results[i].stat before the call, to where
 * it shall go or to NULL.
 */
ZOOAPI void zoo_create2_op_init(zoo_op_t *op, const char *path, const char *value, int valuelen,
                                const struct ACL_vector *acl, int mode, char *path_buffer, int path_buffer_len);
ZOOAPI void zoo_create_ttl_op_init(zoo_op_t *op, const char *path, const char *value, int valuelen,
                                   const struct ACL_vector *acl, int mode, int64_t ttl, char *path_buffer,
                                   int path_buffer_len);

#ifdef THREADED
ZOOAPI int zoo_add_watch(zhandle_t *zh, const char *path, ZooAddWatchMode mode, watcher_fn watcher, void *watcherCtx);
/* The vector is the caller's: deallocate_ClientInfo_vector. */
ZOOAPI int zoo_who_am_i(zhandle_t *zh, struct ClientInfo_vector *infos);
ZOOAPI int zoo_get_ephemerals(zhandle_t *zh, const char *prefix, struct String_vector *strings);
ZOOAPI int zoo_get_all_children_number(zhandle_t *zh, const char *path, int *number);
#endif

#ifdef __cplusplus
}
#endif

#endif
