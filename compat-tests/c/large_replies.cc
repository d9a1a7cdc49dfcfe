/*
 * Exits with 0 if large replies arrive intact, aligned and terminated, also between small replies and events, and
 * if a connection that ends within one fails its request.
 *
 *     large_replies HOST:PORT
 */
#include "harness.h"

static std::atomic<int> pending;

static std::string pattern(int length)
{
    std::string bytes(length, 0);
    for (int i = 0; i < length; i++)
        bytes[i] = char(1 + (i + length) % 251);
    return bytes;
}

static void on_path(int rc, const char *, const void *)
{
    REQUIRE(rc == ZOK);
    pending--;
}

static void on_stat(int rc, const Stat *, const void *) { on_path(rc, NULL, NULL); }
static void on_event(zhandle_t *, int, int, const char *, void *) { pending--; }

static void on_data(int rc, const char *value, int length, const Stat *stat, const void *expected)
{
    REQUIRE(rc == ZOK && length == (intptr_t)expected && stat->dataLength == length);
    REQUIRE((uintptr_t)value % alignof(std::max_align_t) == 0 && value[length] == 0);
    REQUIRE(std::string(value, length) == pattern(length));
    pending--;
}

static void on_loss(int rc, const char *value, int, const Stat *, const void *)
{
    REQUIRE(rc == ZCONNECTIONLOSS && !value);
    pending--;
}

static void read_from_server(const char *host)
{
    zhandle_t *zh = zookeeper_init(host, NULL, 30000, NULL, NULL, 0);
    pending = 1;
    REQUIRE(zoo_acreate(zh, "/data", "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL, on_path, NULL) == ZOK);

    /* The frame, its body and its data reach 64 KiB at different lengths. */
    for (intptr_t length : {500000, 7, 65447, 65448, 65463, 65464, 65535, 65536, 1000000, 100001, 5000, 300000}) {
        pending += 5;
        REQUIRE(zoo_aset(zh, "/data", pattern(length).data(), length, -1, on_stat, NULL) == ZOK);
        REQUIRE(zoo_aget(zh, "/data", 0, on_data, (void *)length) == ZOK);
        REQUIRE(zoo_aget(zh, "/data", 0, on_data, (void *)length) == ZOK);
        REQUIRE(zoo_awget(zh, "/data", on_event, NULL, on_data, (void *)length) == ZOK);
    }
    pending++;
    REQUIRE(zoo_aset(zh, "/data", "", 0, -1, on_stat, NULL) == ZOK);
    AWAIT(zh, pending == 0);
    REQUIRE(zookeeper_close(zh) == ZOK);
}

/* The first reply has no NUL behind its data, and the second is truncated. */
static void read_from_mock()
{
    const intptr_t length = 200000;
    Listener listener;
    std::thread server([&] {
        int fd = accept(listener.fd, NULL, NULL);
        receive_frame(fd);
        transmit(fd, welcome(1, 30000));
        std::string body = sized(pattern(length)) + std::string(52, 1) + int32(length) + std::string(12, 1);
        transmit(fd, reply(int32_at(receive_frame(fd), 0), 0, body));
        transmit(fd, reply(int32_at(receive_frame(fd), 0), 0, body).substr(0, length / 2));
        close(fd);
    });

    zhandle_t *zh = zookeeper_init(listener.host().c_str(), NULL, 30000, NULL, NULL, 0);
    pending = 2;
    REQUIRE(zoo_aget(zh, "/data", 0, on_data, (void *)length) == ZOK);
    REQUIRE(zoo_aget(zh, "/data", 0, on_loss, NULL) == ZOK);
    AWAIT(zh, pending == 0);
    server.join();
    zookeeper_close(zh);
}

int main(int count, char **words)
{
    REQUIRE(count == 2);
    zoo_set_debug_level((ZooLogLevel)0);
    read_from_server(words[1]);
    read_from_mock();
    return 0;
}
