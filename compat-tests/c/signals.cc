/*
 * Closes handles from a signal handler that interrupts the library while it sends. Exits with 0 if nothing hangs.
 *
 *     signals HOST:PORT
 */
#include <signal.h>

#include "harness.h"

static zhandle_t *busy, *other;
static thread_local bool is_armed;
static std::atomic<int> answer;

extern "C" ssize_t send(int fd, const void *bytes, size_t length, int flags)
{
    ssize_t sent = sendto(fd, bytes, length, flags, NULL, 0);
    if (is_armed) {
        is_armed = false;
        raise(SIGTERM);
    }
    return sent;
}

static zhandle_t *open_with_ephemeral(const char *server, const char *path)
{
    zhandle_t *zh = zookeeper_init(server, NULL, 60000, NULL, NULL, 0);
    auto on_path = [](int rc, const char *, const void *) { answer = rc; };
    answer = 1;
    REQUIRE(zoo_acreate(zh, path, "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL, on_path, NULL) == ZOK);
    AWAIT(zh, answer != 1);
    REQUIRE(answer == ZOK);
    return zh;
}

static int exists(zhandle_t *zh, const char *path)
{
    auto on_stat = [](int rc, const Stat *, const void *) { answer = rc; };
    answer = 1;
    REQUIRE(zoo_aexists(zh, path, 0, on_stat, NULL) == ZOK);
    AWAIT(zh, answer != 1);
    return answer;
}

int main(int count, char **words)
{
    REQUIRE(count == 2);
    zoo_set_debug_level((ZooLogLevel)0);
    zhandle_t *observer = open_with_ephemeral(words[1], "/observer");
    busy = open_with_ephemeral(words[1], "/busy");
    other = open_with_ephemeral(words[1], "/other");
    signal(SIGTERM, [](int) { REQUIRE(zookeeper_close(busy) == ZOK && zookeeper_close(other) == ZOK); });

    /* With threads, the caller sends only while the I/O thread sleeps. */
    is_armed = true;
    while (is_armed) {
#ifdef THREADED
        usleep(1000);
        int rc = zoo_exists(busy, "/", 0, NULL);
#else
        int rc = zoo_aexists(busy, "/", 0, NULL, NULL);
#endif
        REQUIRE(rc == ZOK || rc == ZCLOSING);
    }

    AWAIT(observer, exists(observer, "/busy") == ZNONODE && exists(observer, "/other") == ZNONODE);
    return zookeeper_close(observer);
}
