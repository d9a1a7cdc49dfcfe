/*
 * The server of generated.cc. It holds back its replies until the request that ends a round, and sends them in one
 * piece with events in between. From its seed it draws errors, events, lost connections and session expiry.
 */
#include <sys/ioctl.h>

#include <random>
#include <vector>

#include "harness.h"

static const char *const PATHS[] = {"/a", "/b", "/c"};
/* A request for this path ends a round. */
static const char END[] = "/end";
/* A request for this path is answered at once, with those before it. */
static const char NOW[] = "/now";
/* So long that no timer of the client fires. */
enum { TIMEOUT_MS = 600000 };

class Server {
  public:
    /* A connect request is answered only within a round. */
    std::atomic<int> rounds_begun{0};
    /* With threads: the rounds of which the client has read everything. */
    std::atomic<int> rounds_served{0};

    explicit Server(unsigned seed) : random(seed), thread([this] { run(); }) {}

    ~Server()
    {
        is_stopped = true;
        thread.join();
        for (int fd : connections)
            close(fd);
    }

    std::string hosts() const
    {
        std::string list;
        for (auto &listener : listeners)
            list += (list.empty() ? "" : ",") + listener.host();
        return list;
    }

  private:
    /* The original pauses at the end of its list, and skips every other server. */
    enum { MAX_CONNECTIONS = 4 };
    Listener listeners[2 * MAX_CONNECTIONS + 1];
    std::vector<int> connections;
    std::atomic<bool> is_stopped{false};
    std::mt19937 random;
    std::thread thread;

    template <class Condition> bool wait_until(Condition holds)
    {
        while (!is_stopped && !holds())
            usleep(100);
        return !is_stopped;
    }

    std::string next_frame(int fd) { return wait_until([&] { return is_readable(fd, 1); }) ? receive_frame(fd) : ""; }

    bool has_accepted()
    {
        for (auto &listener : listeners)
            if (is_readable(listener.fd)) {
                connections.push_back(accept(listener.fd, NULL, NULL));
                return true;
            }
        return false;
    }

    void run()
    {
        while (wait_until([&] { return has_accepted(); })) {
            int fd = connections.back();
            bool is_resumed = connections.size() > 1;
            next_frame(fd);
            /* The new connection proves that the client has handled the loss of the last one. */
            rounds_served += is_resumed;
            if (!wait_until([&] { return rounds_begun > rounds_served; }))
                return;
            bool expires = is_resumed && random() % 3 == 0;
            transmit(fd, welcome(expires ? 0 : 77, TIMEOUT_MS));
            if (expires)
                rounds_served++;
            else
                serve(fd);
            /* A reset could overtake the replies, so the socket stays open. */
            shutdown(fd, SHUT_WR);
        }
    }

    void serve(int fd)
    {
        std::vector<std::string> held;
        for (std::string request; !(request = next_frame(fd)).empty();) {
            int xid = int32_at(request, 0), op = int32_at(request, 4);
            if (op == ZOO_CLOSE_OP)
                return transmit(fd, event() + event() + reply(xid));
            if (xid < 0)
                continue;
            std::string path = request.substr(12, int32_at(request, 8)), piece;
            held.push_back(random() % 5 ? reply(xid, ZOK, body(op, path)) : reply(xid, ZNONODE));
            if (path != END && path != NOW)
                continue;
            bool drops = path == END && connections.size() < MAX_CONNECTIONS && random() % 4 == 0;
            if (drops)
                held.resize(random() % held.size());
            for (auto &answer : held) {
                while (path == END && random() % 5 < 2)
                    piece += event();
                piece += answer;
            }
            held.clear();
            transmit(fd, piece);
            if (drops)
                return;
            if (path == END) {
                await_reading(fd);
                rounds_served++;
            }
        }
    }

    /* Once the client has read a further message, it has queued the callbacks of those before. */
    void await_reading(int fd)
    {
#ifdef THREADED
        int client = 0;
        while (port_of(client) != port_of(fd, getpeername) || port_of(client, getpeername) != port_of(fd))
            client++;
        transmit(fd, reply(-2));
        wait_until([&] {
            int unacknowledged = 0, on = 1;
            setsockopt(client, IPPROTO_TCP, TCP_QUICKACK, &on, sizeof on);
            ioctl(fd, TIOCOUTQ, &unacknowledged);
            return unacknowledged == 0 && !is_readable(client);
        });
#else
        (void)fd;
#endif
    }

    std::string event()
    {
        int type = 1 + random() % 4;
        return reply(-1, ZOK, int32(type) + int32(ZOO_CONNECTED_STATE) + sized(PATHS[random() % 3]));
    }

    std::string body(int op, const std::string &path)
    {
        std::string stat(68, char(random() % 100));
        switch (op) {
        case ZOO_GETDATA_OP: return sized(std::string(random() % 9, 'd')) + stat;
        case ZOO_GETCHILDREN_OP: return int32(2) + sized("x") + sized(path);
        case ZOO_CREATE_OP: return sized(path);
        case ZOO_EXISTS_OP:
        case ZOO_SETDATA_OP: return stat;
        default: return "";
        }
    }
};
