/*
 * Draws programs from seeds, runs them, and prints a trace of their calls and callbacks.
 *
 *     generated FIRST_SEED COUNT
 *
 * A program is a series of rounds: the main thread makes calls, the server answers, and the callbacks act in turn.
 * With threads, callbacks wait until the library has read the whole round, so a trace depends on the seed alone.
 * Comments mark what is left out because the original leaves it undefined or zookeeper.h lists a difference.
 */
#include <dlfcn.h>

#include "generated_server.h"

static struct Program {
    zhandle_t *zh;
    std::mt19937 random;
    long requests;
    int depth;
    bool is_closing, is_closed_by_main, is_closed_on_loss, is_passive, has_thrown, is_muted;
} program;

/* Whether the callbacks of a round are due. */
static std::atomic<bool> is_delivering;
static std::atomic<bool> is_ending;
/* Lets a race detector see that the last callback, on a detached thread, precedes the next program. */
static std::atomic<long> callbacks_done;

struct Thrown {};

#define TRACE(format, ...) \
    (program.is_muted ? 0 : printf("%*s" format "\n", 2 * program.depth, "", ##__VA_ARGS__))

static int draw(int count) { return program.random() % count; }
static void call();
static void on_end(int, const Stat *, const void *);

static void close_handle(bool is_loss)
{
    program.is_closed_on_loss |= is_loss;
    program.is_closing = true;
    TRACE("close");
#ifdef THREADED
    /* The original can hang if two threads close at once, so only our library is asked to. */
    if (program.is_closed_by_main && !dlsym(RTLD_DEFAULT, "zookeeper_init_ext"))
        return;
#endif
    REQUIRE(zookeeper_close(program.zh) == ZOK);
}

/* Waits for a reply inside a callback. */
static void reenter()
{
    TRACE("reenter");
#ifdef THREADED
    Stat stat;
    int rc = zoo_exists(program.zh, NOW, 0, &stat);
    TRACE("synchronous %d", rc);
#else
    AWAIT(program.zh, !is_delivering);
#endif
}

/* The scope of a callback. */
struct Callback {
    Callback()
    {
#ifdef THREADED
        AWAIT(NULL, is_delivering || is_ending);
#endif
        program.depth++;
    }

    ~Callback()
    {
        program.depth--;
        callbacks_done++;
    }

    void act(bool is_loss = false)
    {
        while (!program.is_passive && draw(5) < 2) {
            /* Without threads, the original still reports "connected" to the watchers of a loss. */
            bool is_connected = !is_loss && !program.is_closed_on_loss && zoo_state(program.zh) == ZOO_CONNECTED_STATE;
            int action = draw(24);
            if (action == 0 || (action < 8 && (program.is_closing || is_unrecoverable(program.zh))))
                close_handle(is_loss);
            else if (action < 4 && is_connected)
                reenter();
#ifndef THREADED
            else if (action == 4 && is_connected && program.depth == 1)
                throw Thrown();
#endif
            else if (action < 9)
                TRACE("connected %d over %d session %ld", is_connected, is_unrecoverable(program.zh),
                      (long)zoo_client_id(program.zh)->client_id);
            else
                call();
        }
    }
};

template <int function> static void watcher(zhandle_t *zh, int type, int state, const char *path, void *context)
{
    Callback callback;
    REQUIRE(zh == program.zh);
    /* The original tells the watchers of different paths in the order of its hash table. */
    if (type == ZOO_SESSION_EVENT)
        TRACE("session %d", state);
    else
        TRACE("watcher %d/%ld: %d %d %s", function, (long)context, type, state, path);
    callback.act(state != ZOO_CONNECTED_STATE);
}

static void completed(int rc, const void *request, const std::string &result)
{
    Callback callback;
    if (rc == ZCLOSING)
        program.is_passive = false;
#ifdef THREADED
    /*
     * The original's completion thread exits if it catches up with a close that is still queueing completions.
     * This request fails, but first waits for the lock that the close holds meanwhile.
     */
    if (rc == ZCLOSING)
        REQUIRE(zoo_aexists(program.zh, END, 0, on_end, NULL) != ZOK);

    /* In the original, a close in the watcher of the expiry races with the I/O thread. */
    if (rc == ZCLOSING && is_unrecoverable(program.zh))
        rc = ZSESSIONEXPIRED;
#endif
    TRACE("completion %ld: %d %s", (long)request, rc, result.c_str());
    callback.act();
}

static void on_void(int rc, const void *request) { completed(rc, request, ""); }
static void on_path(int rc, const char *path, const void *request) { completed(rc, request, rc ? "" : path); }

static void on_stat(int rc, const Stat *stat, const void *request)
{
    completed(rc, request, rc ? "" : std::to_string(stat->version));
}

static void on_data(int rc, const char *data, int length, const Stat *, const void *request)
{
    REQUIRE((uintptr_t)data % alignof(max_align_t) == 0);
    std::string before = rc ? "" : std::string(data, length);
    completed(rc, request, before);
    REQUIRE(rc || before == std::string(data, length));
}

static void on_children(int rc, const String_vector *names, const void *request)
{
    completed(rc, request, rc ? "" : names->data[names->count - 1]);
}

static void on_end(int, const Stat *, const void *)
{
    {
        Callback callback;
        TRACE("end of round");
        is_ending = program.is_closing;
    }
    is_delivering = false;
}

static void call()
{
    zhandle_t *zh = program.zh;
    const char *path = PATHS[draw(3)];
    watcher_fn function = draw(2) ? watcher<0> : watcher<1>;
    void *context = (void *)(long)draw(3), *request = (void *)++program.requests;
    int kind = draw(12), rc = ZOK;
    switch (kind) {
    case 0: rc = zoo_acreate(zh, path, "", 0, &ZOO_OPEN_ACL_UNSAFE, 0, on_path, request); break;
    case 1: rc = zoo_adelete(zh, path, -1, on_void, request); break;
    case 2: rc = zoo_aset(zh, path, "v", 1, -1, on_stat, request); break;
    case 3: rc = zoo_aget(zh, path, 1, on_data, request); break;
    case 4: zoo_set_context(zh, context); break;
    case 5: rc = zoo_set_watcher(zh, function) == function; break;
    case 6:
    case 7: rc = zoo_awget(zh, path, function, context, on_data, request); break;
    case 8:
    case 9: rc = zoo_awexists(zh, path, function, context, on_stat, request); break;
    default: rc = zoo_awget_children(zh, path, function, context, on_children, request);
    }
    /* The original's code for a request on a closing handle. */
    TRACE("call %ld: kind %d %s: %d", (long)request, kind, path, rc == ZMARSHALLINGERROR ? ZCLOSING : rc);
}

static void run_round(Server &server)
{
    zhandle_t *zh = program.zh;
    for (int calls = draw(7); calls > 0; calls--)
        call();
    REQUIRE(zoo_aexists(zh, END, 0, on_end, NULL) == ZOK);
    server.rounds_begun++;
#ifdef THREADED
    AWAIT(zh, server.rounds_served == server.rounds_begun);
#endif
    for (is_delivering = true; is_delivering;) {
        try {
            turn(zh);
        } catch (Thrown) {
            TRACE("caught");
            program.has_thrown = true;
        }
    }
#ifndef THREADED
    is_ending = program.is_closing;
#endif
}

static void run(unsigned seed)
{
    Server server(~seed);
    auto before = threads();
    program = Program();
    program.random.seed(seed);
    is_ending = false;
    TRACE("seed %u", seed);
    program.zh = zookeeper_init(server.hosts().c_str(), watcher<0>, TIMEOUT_MS, NULL, NULL, 0);
    for (int rounds = 1 + draw(9); rounds > 0 && !is_ending && !is_unrecoverable(program.zh); rounds--)
        run_round(server);
    if (!is_ending) {
        /* After an exception, the original never completes a close. */
        program.is_muted = program.has_thrown;
        /* Callbacks race with the close until one proves that it has begun. */
        program.is_passive = program.is_closing = program.is_closed_by_main = true;
        is_ending = true;
        zookeeper_close(program.zh);
    }
    await_threads(before);
    REQUIRE(callbacks_done > 0);
}

int main(int count, char **words)
{
    REQUIRE(count == 3);
    setvbuf(stdout, NULL, _IOLBF, 0);
    zoo_set_debug_level((ZooLogLevel)0);
    zoo_deterministic_conn_order(1);
    for (int i = 0; i < atoi(words[2]); i++)
        run(strtoull(words[1], NULL, 10) + i);
}
