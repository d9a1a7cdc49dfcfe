/*
 * Exits with 0 if the single-threaded library serves an edge-triggered event loop: replies of every size arrive,
 * ZNOTHING leaves the socket empty, and no wait is 0 while there is nothing to deliver. A mock is the server.
 */
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/time.h>

#include <vector>

#include "harness.h"

static int pending;

static void on_data(int rc, const char *value, int length, const Stat *, const void *expected)
{
    REQUIRE(rc == ZOK && length == (intptr_t)expected && std::string(value, length) == std::string(length, 'x'));
    pending--;
}

/* Sends bytes as far as the socket takes them, and processes each edge until ZNOTHING. */
static void deliver(zhandle_t *zh, int poller, int client, int server, const std::string &bytes)
{
    for (size_t sent = 0; sent < bytes.size();) {
        ssize_t count = send(server, &bytes[sent], bytes.size() - sent, MSG_DONTWAIT);
        sent += count > 0 ? count : 0;

        /* The kernel may hold back a part until the client has read, which causes a further edge. */
        for (int unsent = 1; unsent > 0;) {
            REQUIRE(ioctl(server, TIOCOUTQ, &unsent) == 0);
            epoll_event event;
            if (epoll_wait(poller, &event, 1, unsent > 0) < 1)
                continue;
            int rc;
            while ((rc = zookeeper_process(zh, ZOOKEEPER_READ)) == ZOK) {}
            REQUIRE(rc == ZNOTHING);
        }
        int unread = -1;
        REQUIRE(ioctl(client, FIONREAD, &unread) == 0 && unread == 0);
    }
}

/* A new handle has the smallest read buffer. */
static void read_with_new_handle(const std::vector<int> &lengths)
{
    Listener listener;
    zhandle_t *zh = zookeeper_init(listener.host().c_str(), NULL, 300000, NULL, NULL, 0);
    AWAIT(zh, is_readable(listener.fd));
    int server = accept(listener.fd, NULL, NULL);
    AWAIT(zh, is_readable(server));
    receive_frame(server);
    transmit(server, welcome(1, 300000));
    AWAIT(zh, zoo_state(zh) == ZOO_CONNECTED_STATE);

    int client, wanted, poller = epoll_create1(0);
    timeval wait;
    REQUIRE(zookeeper_interest(zh, &client, &wanted, &wait) == ZOK);
    epoll_event edges = {EPOLLIN | EPOLLET, {}};
    REQUIRE(epoll_ctl(poller, EPOLL_CTL_ADD, client, &edges) == 0);

    std::string replies;
    for (intptr_t length : lengths) {
        pending++;
        REQUIRE(zoo_aget(zh, "/data", 0, on_data, (void *)length) == ZOK);
        replies += reply(int32_at(receive_frame(server), 0), 0, sized(std::string(length, 'x')) + std::string(68, 0));
    }
    deliver(zh, poller, client, server, replies);
    REQUIRE(pending == 0);

    close(server);
    close(poller);
    zookeeper_close(zh);
}

/* The server accepts connections and stays silent, so deadlines keep passing during the calls. */
static void wait_for_silent_server()
{
    Listener listener;
    zhandle_t *zh = zookeeper_init(listener.host().c_str(), NULL, 6, NULL, NULL, 0);
    for (int attempts = 0; attempts < 50;) {
        int fd = -1, wanted = 0;
        timeval wait;
        if (zookeeper_interest(zh, &fd, &wanted, &wait) != ZOK) {
            attempts++;
        } else if (fd >= 0) {
            REQUIRE(timerisset(&wait));
            zookeeper_process(zh, wanted & ZOOKEEPER_WRITE);
        }
    }
    zookeeper_close(zh);
}

int main(int count, char **words)
{
    zoo_set_debug_level((ZooLogLevel)0);
    if (count == 2 && words[1] == std::string("waits")) {
        wait_for_silent_server();
        return 0;
    }

    /* A reply has 92 bytes beside its data. */
    for (int frame = 128; frame <= 1 << 19; frame *= 2)
        for (int length : {frame - 93, frame - 92, frame - 91, frame, frame * 3 / 2}) {
            read_with_new_handle({length});
            read_with_new_handle({length, 1, length, 20000, 0});
        }
    return 0;
}
