/*
 * Connects with zookeeper_init_ext and prints its identities, or why that failed.
 *
 *     options HOST:PORT [OPTION=VALUE]...
 */
#define HAVE_CYRUS_SASL_H
#include <zookeeper_ext.h>

#include "harness.h"

enum { PENDING = 1 };
static std::atomic<int> answer{ZCONNECTIONLOSS};

static void on_identities(int rc, const ClientInfo_vector *identities, const void *)
{
    printf("rc %d\n", rc);
    for (int i = 0; rc == ZOK && i < identities->count; i++)
        printf("%s:%s\n", identities->data[i].authScheme, identities->data[i].user);
    answer = rc;
}

int main(int count, char **words)
{
    /* The structure of a later version. */
    struct {
        zoo_options_t known;
        long later;
    } all = {ZOO_OPTIONS_INIT, 0};
    zoo_options_t &options = all.known;
    zoo_sasl_params_t sasl = {};
    for (int i = 2; i < count; i++) {
        char *value = words[i];
        std::string name = strsep(&value, "=");
#define SET(member, to) name == #member ? (void)(options.member = to) : (void)0
        SET(size, atoi(value));
        SET(tls, atoi(value));
        SET(tls_skip_hostname_verification, atoi(value));
        SET(tls_ca_file, value);
        SET(tls_cert_file, value);
        SET(tls_key_file, value);
        SET(tls_key_password, value);
        SET(tls_server_name, value);
        SET(client_side_expiry, atoi(value));
        SET(request_timeout_ms, atoi(value));
        if (name == "later") {
            options.size = sizeof all;
            all.later = atoi(value);
        } else if (name == "mechlist") {
            REQUIRE(sasl_client_init(NULL) == SASL_OK);
            sasl.mechlist = value;
            options.sasl = &sasl;
        } else if (name == "password_file") {
            sasl.callbacks = zoo_sasl_make_basic_callbacks("bob", "zk-sasl-md5", value);
        }
    }
    char error[512];
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    zhandle_t *zh = zookeeper_init_ext(words[1], NULL, 30000, NULL, NULL, 0, &options, error, sizeof error);
    if (!zh) {
        printf("%s: %s\n", strerror(errno), error);
        return 0;
    }
    /* A name may have an address on which the server does not listen. */
    for (int attempt = 0; attempt < 9 && answer == ZCONNECTIONLOSS; attempt++) {
        answer = PENDING;
        REQUIRE(zoo_awho_am_i(zh, on_identities, NULL) == ZOK);
        AWAIT(zh, answer != PENDING);
    }
    return zookeeper_close(zh);
}
