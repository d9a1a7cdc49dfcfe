/*
 * Scenarios in which the original crashes, hangs or has no such feature. Exits with 0 if all hold.
 *
 *     lifecycle HOST:PORT
 */
#include <dlfcn.h>
#include <netdb.h>
#include <sys/wait.h>
#include <zookeeper_ext.h>

#include "harness.h"

enum { PENDING = 1, LONG_MS = 60000 };

static const char *server;
static std::atomic<int> last_state, answer;
static std::atomic<bool> is_dns_silent;
static std::atomic<int> blocked_lookups, state_at_lookup;

/* Every name is loopback. Without threads a silent name server fails at once, since nobody could end the silence. */
extern "C" int getaddrinfo(const char *, const char *port, const addrinfo *, addrinfo **found)
{
    if (is_dns_silent) {
        state_at_lookup = +last_state;
        blocked_lookups++;
#ifdef THREADED
        AWAIT(NULL, !is_dns_silent);
#endif
        return EAI_AGAIN;
    }
    return ((decltype(&getaddrinfo))dlsym(RTLD_NEXT, "getaddrinfo"))("127.0.0.1", port, NULL, found);
}

static void watcher(zhandle_t *, int, int state, const char *, void *) { last_state = state; }
static void on_stat(int rc, const Stat *, const void *) { answer = rc; }
static void on_path(int rc, const char *, const void *) { answer = rc; }

/* Waits for the completion of a request that returned rc. */
static int result(zhandle_t *zh, int rc)
{
    AWAIT(zh, rc != ZOK || answer != PENDING);
    return rc != ZOK ? rc : answer.exchange(PENDING);
}

static int exists(zhandle_t *zh, const char *path) { return result(zh, zoo_aexists(zh, path, 0, on_stat, NULL)); }

static int create(zhandle_t *zh, const char *path, int mode = ZOO_EPHEMERAL)
{
    return result(zh, zoo_acreate(zh, path, "", 0, &ZOO_OPEN_ACL_UNSAFE, mode, on_path, NULL));
}

static zhandle_t *open_handle(const std::string &hosts = server, zoo_options_t options = ZOO_OPTIONS_INIT)
{
    last_state = 0;
    zhandle_t *zh = zookeeper_init_ext(hosts.c_str(), watcher, LONG_MS, NULL, NULL, ZOO_READONLY, &options, NULL, 0);
    REQUIRE(zh);
    return zh;
}

static void await_removal(const char *path)
{
    zhandle_t *zh = open_handle();
    AWAIT(zh, exists(zh, path) == ZNONODE);
    zookeeper_close(zh);
}

/* Accepts a connection, and waits for its first bytes. */
static int accept_from(zhandle_t *zh, const Listener &listener)
{
    AWAIT(zh, is_readable(listener.fd));
    int fd = accept(listener.fd, NULL, NULL);
    AWAIT(zh, is_readable(fd));
    return fd;
}

static int establish(zhandle_t *zh, const Listener &listener, int timeout_ms, bool is_read_only = false)
{
    int fd = accept_from(zh, listener);
    receive_frame(fd);
    transmit(fd, welcome(77, timeout_ms, is_read_only));
    AWAIT(zh, last_state == (is_read_only ? ZOO_READONLY_STATE : ZOO_CONNECTED_STATE));
    return fd;
}

template <class Work> static void in_child(Work work)
{
    int status = -1;
    pid_t child = fork();
    if (child == 0) {
        work();
        /* A memory checker would report the parent's memory at an exit. */
        execl("/bin/true", "true", NULL);
    }
    REQUIRE(waitpid(child, &status, 0) == child && status == 0);
}

static void a_child_leaves_its_parent_alone()
{
    zhandle_t *zh = open_handle();
    REQUIRE(create(zh, "/parent") == ZOK);
    in_child([&] {
        int rc = zoo_adelete(zh, "/parent", -1, NULL, NULL);
#ifdef THREADED
        REQUIRE(rc == ZINVALIDSTATE && zoo_delete(zh, "/parent", -1) == rc && zoo_set_servers(zh, server) == rc);
        REQUIRE(zoo_add_auth(zh, "digest", "a:b", 3, NULL, NULL) == rc);
        REQUIRE(zoo_remove_all_watches(zh, "/parent", ZWATCHTYPE_PERSISTENT, 0) == rc);
#else
        REQUIRE(rc == ZOK);
#endif
        REQUIRE(zookeeper_close(zh) == ZOK);
        zh = open_handle();
        REQUIRE(exists(zh, "/parent") == ZOK);
    });
    REQUIRE(exists(zh, "/parent") == ZOK);
    zookeeper_close(zh);
}

static void a_log_callback_sees_the_session_and_may_close()
{
    static std::atomic<zhandle_t *> zh;
    static std::atomic<bool> is_freed;
    zoo_options_t options = ZOO_OPTIONS_INIT;
    options.log_callback = [](const char *line) {
        if (strstr(line, "session establishment")) {
            AWAIT(NULL, zh);
            REQUIRE(zoo_state(zh) == ZOO_CONNECTED_STATE && zoo_client_id(zh)->client_id != 0);
            REQUIRE(zookeeper_close(zh) == ZOK);
        }
        if (strstr(line, "Freeing zookeeper resources"))
            is_freed = true;
    };
    zoo_set_debug_level(ZOO_LOG_LEVEL_INFO);
    zh = open_handle(server, options);
    AWAIT(zh, is_freed);
    zoo_set_debug_level((ZooLogLevel)0);
}

static void ephemerals_lose_the_chroot()
{
    zhandle_t *zh = open_handle(server + std::string("/app"));
    create(zh, "/", ZOO_PERSISTENT);
    REQUIRE(create(zh, "/lock") == ZOK);
    auto on_paths = [](int rc, const String_vector *paths, const void *) {
        REQUIRE(rc == ZOK && paths->count == 1 && !strcmp(paths->data[0], "/lock"));
        answer = rc;
    };
    REQUIRE(result(zh, zoo_aget_ephemerals(zh, "/", on_paths, NULL)) == ZOK);
#ifdef THREADED
    String_vector paths;
    on_paths(zoo_get_ephemerals(zh, "/lock", &paths), &paths, NULL);
    deallocate_String_vector(&paths);
#endif
    zookeeper_close(zh);
}

static void a_silent_name_server_stops_neither_pings_nor_events_nor_a_close()
{
    Listener mock;
    zhandle_t *zh = open_handle(mock.host("zk.test"));
    is_dns_silent = true;
    int fd = establish(zh, mock, 3000);
    for (int ping = 0; ping < 2; ping++) {
        AWAIT(zh, is_readable(fd));
        REQUIRE(int32_at(receive_frame(fd), 4) == ZOO_PING_OP);
        transmit(fd, reply(-2));
    }
#ifndef THREADED
    REQUIRE(blocked_lookups == 0);
#endif
    close(fd);
    AWAIT(zh, last_state == ZOO_CONNECTING_STATE && blocked_lookups > 0);
#ifndef THREADED
    REQUIRE(state_at_lookup == ZOO_CONNECTING_STATE);
#endif
    close(establish(zh, mock, LONG_MS));
    zookeeper_close(zh);
    is_dns_silent = false;
}

static void requests_go_on_during_a_probe()
{
    Listener read_only, read_write;
    zhandle_t *zh = open_handle(read_only.host() + "," + read_write.host());
    int fd = establish(zh, read_only, LONG_MS, true), probe = accept_from(zh, read_write);
    REQUIRE(receive(probe, 4) == "isro" && zoo_aexists(zh, "/", 0, on_stat, NULL) == ZOK);
    transmit(fd, reply(int32_at(receive_frame(fd), 0), ZNONODE));
    REQUIRE(result(zh, ZOK) == ZNONODE && !is_readable(probe));
    transmit(probe, "rw");
    close(establish(zh, read_write, LONG_MS));
    zookeeper_close(zh);
}

static void requests_time_out()
{
    Listener mock;
    zoo_options_t options = ZOO_OPTIONS_INIT;
    options.request_timeout_ms = 50;
    zhandle_t *zh = open_handle(mock.host(), options);
    REQUIRE(exists(zh, "/") == ZREQUESTTIMEOUT);
    /* No other timer is due before the test's time limit. */
    establish(zh, mock, 100 * LONG_MS);
#ifdef THREADED
    REQUIRE(zoo_exists(zh, "/", 0, NULL) == ZREQUESTTIMEOUT);
#else
    REQUIRE(exists(zh, "/") == ZREQUESTTIMEOUT);
#endif
    AWAIT(zh, last_state == ZOO_CONNECTING_STATE);
    REQUIRE(!strcmp(zerror(ZREQUESTTIMEOUT), "request timeout") && !strcmp(zerror(ZQUOTAEXCEEDED), "quota exceeded"));
    zookeeper_close(zh);
}

static void the_client_expires_its_session()
{
    Listener mock;
    zoo_options_t options = ZOO_OPTIONS_INIT;
    options.client_side_expiry = 1;
    zhandle_t *zh = open_handle(mock.host(), options);
    transmit(accept_from(zh, mock), welcome(77, 150));
    AWAIT(zh, last_state == ZOO_EXPIRED_SESSION_STATE);
    REQUIRE(exists(zh, "/") == ZINVALIDSTATE);
    zookeeper_close(zh);
}

#ifdef THREADED
/* Python does this to a thread that wants its lock while the interpreter exits. */
static void a_callback_may_end_its_thread()
{
    /* Such a handle is never freed. */
    in_child([] {
        zhandle_t *zh = open_handle();
        REQUIRE(create(zh, "/exits") == ZOK);
        auto leave = [](int, const Stat *, const void *) { pthread_exit(NULL); };
        REQUIRE(zoo_aexists(zh, "/", 0, leave, NULL) == ZOK && zookeeper_close(zh) == ZOK);
    });
    await_removal("/exits");
}
#else
static void a_daemon_owns_the_session_that_it_drives()
{
    zhandle_t *zh = open_handle();
    REQUIRE(create(zh, "/daemon") == ZOK);
    in_child([&] { REQUIRE(exists(zh, "/daemon") == ZOK && zookeeper_close(zh) == ZOK); });
    await_removal("/daemon");
    zookeeper_close(zh);
}

static bool is_network_down;

extern "C" int connect(int fd, const sockaddr *address, socklen_t length)
{
    if (is_network_down)
        return errno = ENETUNREACH, -1;
    return ((decltype(&connect))dlsym(RTLD_NEXT, "connect"))(fd, address, length);
}

static void a_nested_loop_hears_of_an_unreachable_network()
{
    static zhandle_t *zh = open_handle();
    auto move_and_wait = [](int rc, const Stat *, const void *) {
        is_network_down = true;
        REQUIRE(zoo_set_servers(zh, Listener().host().c_str()) == ZOK);
        AWAIT(zh, last_state == ZOO_CONNECTING_STATE);
        REQUIRE(exists(zh, "/") == ZCONNECTIONLOSS);
        is_network_down = false;
        answer = rc;
    };
    REQUIRE(result(zh, zoo_aexists(zh, "/", 0, move_and_wait, NULL)) == ZOK);
    zookeeper_close(zh);
}

static void a_close_survives_exceptions()
{
    zhandle_t *zh = open_handle();
    auto close_and_throw = [](int rc, const String_vector *, const void *zh) {
        zookeeper_close((zhandle_t *)zh);
        throw rc;
    };
    REQUIRE(create(zh, "/thrown") == ZOK);
    for (int i = 0; i < 3; i++)
        zoo_aget_children(zh, "/", 0, close_and_throw, zh);
    for (int expected : {ZOK, ZCLOSING, ZCLOSING}) {
        try {
            AWAIT(zh, expected != ZOK);
            zookeeper_close(zh);
            REQUIRE(!"no exception");
        } catch (int rc) {
            REQUIRE(rc == expected);
        }
        await_removal("/thrown");
    }
    REQUIRE(zookeeper_close(zh) == ZOK);
}
#endif

int main(int count, char **words)
{
    REQUIRE(count == 2);
    server = words[1];
    setvbuf(stdout, NULL, _IOLBF, 0);
    zoo_set_debug_level((ZooLogLevel)0);
    zoo_deterministic_conn_order(1);
    /* ThreadSanitizer starts a thread of its own with the first one. */
    std::thread([] {}).join();
    auto before = threads();
#define RUN(scenario) puts(#scenario), answer = PENDING, scenario(), await_threads(before)
/* ThreadSanitizer allows no threads in a forked child. */
#ifndef __SANITIZE_THREAD__
    RUN(a_child_leaves_its_parent_alone);
#ifdef THREADED
    RUN(a_callback_may_end_its_thread);
#else
    RUN(a_daemon_owns_the_session_that_it_drives);
    RUN(a_nested_loop_hears_of_an_unreachable_network);
    RUN(a_close_survives_exceptions);
#endif
#endif
    RUN(a_log_callback_sees_the_session_and_may_close);
    RUN(ephemerals_lose_the_chroot);
    RUN(a_silent_name_server_stops_neither_pings_nor_events_nor_a_close);
    RUN(requests_go_on_during_a_probe);
    RUN(requests_time_out);
    RUN(the_client_expires_its_session);
}
