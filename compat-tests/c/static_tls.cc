/*
 * Connects over TLS, first on the main thread and then on another, and prints both results.
 *
 *     static_tls HOST:PORT CA,CERTIFICATE
 */
#define HAVE_OPENSSL_H
#include "harness.h"

static const char *try_tls(char **words)
{
    zhandle_t *zh = zookeeper_init_ssl(words[1], words[2], NULL, 30000, NULL, NULL, 0);
    if (!zh) {
        REQUIRE(errno == ELIBACC);
        return "refused";
    }
    AWAIT(zh, zoo_state(zh) == ZOO_CONNECTED_STATE);
    REQUIRE(zookeeper_close(zh) == ZOK);
    return "connected";
}

int main(int count, char **words)
{
    REQUIRE(count == 3);
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    const char *first = try_tls(words);
    std::thread([&] { printf("%s, %s\n", first, try_tls(words)); }).join();
}
