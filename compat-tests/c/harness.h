/* For the C++ test programs: assertions, waiting with either library, and the parts of a mock server. */
#include <arpa/inet.h>
#include <dirent.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <unistd.h>
#include <zookeeper.h>

#include <atomic>
#include <cstddef>
#include <cstring>
#include <set>
#include <string>
#include <thread>

#define REQUIRE(condition) \
    ((condition) ? (void)0 : (printf("%s:%d: %s\n", __FILE__, __LINE__, #condition), fflush(stdout), _exit(1)))

/* One turn of the event loop. A callback may close the handle in zookeeper_process. */
static void turn(zhandle_t *zh)
{
#ifdef THREADED
    (void)zh;
    usleep(100);
#else
    int fd = -1, wanted = 0;
    timeval wait;
    if (zookeeper_interest(zh, &fd, &wanted, &wait) != ZOK)
        return;
    REQUIRE(wait.tv_sec * 1000 + wait.tv_usec / 1000 <= zoo_recv_timeout(zh) / 3);
    pollfd ready = {fd, short(POLLIN | (wanted & ZOOKEEPER_WRITE ? POLLOUT : 0)), 0};
    if (poll(&ready, 1, 1) > 0)
        zookeeper_process(zh, (ready.revents & POLLIN ? ZOOKEEPER_READ : 0) |
                                  (ready.revents & POLLOUT ? ZOOKEEPER_WRITE : 0));
#endif
}

/* The test that runs the program limits the time. */
#define AWAIT(zh, condition) \
    while (!(condition)) \
    turn(zh)

/* Returns the ids of the threads. One that has been joined may still be among them for a moment. */
static std::set<int> threads()
{
    std::set<int> ids;
    DIR *tasks = opendir("/proc/self/task");
    while (dirent *task = readdir(tasks))
        ids.insert(atoi(task->d_name));
    closedir(tasks);
    return ids;
}

/* Waits until the threads that have started since are gone. */
static void await_threads(const std::set<int> &before)
{
    for (int id : threads())
        while (!before.count(id) && access(("/proc/self/task/" + std::to_string(id)).c_str(), F_OK) == 0)
            usleep(100);
}

static int port_of(int fd, int (*end)(int, sockaddr *, socklen_t *) = getsockname)
{
    sockaddr_in address = {};
    socklen_t length = sizeof address;
    return end(fd, (sockaddr *)&address, &length) == 0 ? ntohs(address.sin_port) : -1;
}

/* A free port on loopback. Connections are established even if nobody accepts them. */
struct Listener {
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    Listener()
    {
        sockaddr_in address = {AF_INET, 0, {htonl(INADDR_LOOPBACK)}, {}};
        int on = 1;
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
        REQUIRE(bind(fd, (sockaddr *)&address, sizeof address) == 0 && listen(fd, 64) == 0);
    }
    ~Listener() { close(fd); }
    std::string host(const std::string &name = "127.0.0.1") const { return name + ":" + std::to_string(port_of(fd)); }
};

static bool is_readable(int fd, int wait_ms = 0)
{
    pollfd ready = {fd, POLLIN, 0};
    return poll(&ready, 1, wait_ms) > 0;
}

static std::string int32(int value)
{
    value = htonl(value);
    return std::string((char *)&value, 4);
}

static int int32_at(const std::string &bytes, size_t at)
{
    int value = 0;
    bytes.copy((char *)&value, 4, at);
    return ntohl(value);
}

static std::string sized(const std::string &bytes) { return int32(bytes.size()) + bytes; }

static std::string reply(int xid, int error = 0, const std::string &body = "")
{
    return sized(int32(xid) + int32(0) + int32(1) + int32(error) + body);
}

/* The answer to a connect request. Session 0 means that it has expired. */
static std::string welcome(int session, int timeout_ms, bool is_read_only = false)
{
    return sized(int32(0) + int32(timeout_ms) + int32(0) + int32(session) + sized(std::string(16, 'p')) +
                 char(is_read_only));
}

static void transmit(int fd, const std::string &bytes) { send(fd, bytes.data(), bytes.size(), MSG_NOSIGNAL); }

/* Returns nothing at the end of the connection. */
static std::string receive(int fd, int length)
{
    std::string bytes(length, 0);
    return length > 0 && recv(fd, &bytes[0], length, MSG_WAITALL) == length ? bytes : "";
}

static std::string receive_frame(int fd) { return receive(fd, int32_at(receive(fd, 4), 0)); }
