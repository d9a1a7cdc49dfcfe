/*
 * Exits with 0 once an idle handle has freed the buffers of large messages and of bursts.
 *
 *     buffers HOST:PORT
 */
#include <malloc.h>

#include "harness.h"

enum { MAX_KEPT_BYTES = 64 << 10 };

static char data[1000000];
static std::atomic<int> pending;

static void complete(int rc)
{
    REQUIRE(rc == ZOK);
    pending--;
}

static void on_path(int rc, const char *, const void *) { complete(rc); }
static void on_stat(int rc, const Stat *, const void *) { complete(rc); }
static void on_data(int rc, const char *, int, const Stat *, const void *) { complete(rc); }

static size_t heap_bytes()
{
    struct mallinfo2 heap = mallinfo2();
    return heap.uordblks + heap.hblkhd;
}

static void write_and_read(zhandle_t *zh, int length, int reads)
{
    pending = 1 + reads;
    REQUIRE(zoo_aset(zh, "/data", data, length, -1, on_stat, NULL) == ZOK);
    for (int i = 0; i < reads; i++)
        REQUIRE(zoo_aget(zh, "/data", 0, on_data, NULL) == ZOK);
    AWAIT(zh, pending == 0);
}

int main(int count, char **words)
{
    REQUIRE(count == 2);
    zoo_set_debug_level((ZooLogLevel)0);
    zhandle_t *zh = zookeeper_init(words[1], NULL, 6000, NULL, NULL, 0);
    pending = 1;
    REQUIRE(zoo_acreate(zh, "/data", "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL, on_path, NULL) == ZOK);
    AWAIT(zh, pending == 0);
    size_t before = heap_bytes();

    write_and_read(zh, sizeof data, 3);
    write_and_read(zh, 100000, 3);
    write_and_read(zh, 10, 5000);

    AWAIT(zh, heap_bytes() < before + MAX_KEPT_BYTES);
    REQUIRE(zoo_state(zh) == ZOO_CONNECTED_STATE);
    return zookeeper_close(zh);
}
