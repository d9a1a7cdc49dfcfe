/*
 * A load that prints every change of its connection:
 *
 *     events hosts parent [CA,CERTIFICATE,KEY]
 *
 * Writes numbered nodes until a line arrives on its input. Prints "ready", "acknowledged <path>", "error <code>",
 * "disconnected", "lost" after the loss of the session, "session <id>" twice, and "done". A watch that is set at the
 * beginning must report the last write.
 */
#include "transcript.h"

static void on_session_change(zhandle_t *zh, int type, int state, const char *path, void *context)
{
    (void)zh;
    (void)path;
    (void)context;
    if (type != ZOO_SESSION_EVENT)
        return;
    if (state == ZOO_CONNECTED_STATE)
        note();
    else if (state == ZOO_EXPIRED_SESSION_STATE)
        say("lost");
    else
        say("disconnected");
}

static void on_watch(zhandle_t *zh, int type, int state, const char *path, void *context)
{
    (void)zh;
    (void)state;
    (void)path;
    if (type == ZOO_CREATED_EVENT)
        __atomic_store_n((int *)context, 1, __ATOMIC_RELEASE);
}

static int has_input(void)
{
    struct pollfd input = {STDIN_FILENO, POLLIN, 0};
    return poll(&input, 1, 5) > 0;
}

int main(int count, char **arguments)
{
    static int has_fired;
    char path[256], end[256];
    int number, rc, waited_ms;
    zhandle_t *zh;
    if (count < 3)
        return 2;
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
#ifdef HAVE_OPENSSL_H
    zh = zookeeper_init_ssl(arguments[1], arguments[3], on_session_change, 30000, NULL, NULL, 0);
#else
    zh = zookeeper_init(arguments[1], on_session_change, 30000, NULL, NULL, 0);
#endif
    await(zh, 1);
    say("session %llx", (unsigned long long)zoo_client_id(zh)->client_id);
    rc = zoo_create(zh, arguments[2], "", 0, &ZOO_OPEN_ACL_UNSAFE, 0, NULL, 0);
    snprintf(end, sizeof end, "%s/end", arguments[2]);
    if (rc != ZOK || zoo_wexists(zh, end, on_watch, &has_fired, NULL) != ZNONODE)
        return 1;
    say("ready");
    for (number = 1; !has_input(); number++) {
        snprintf(path, sizeof path, "%s/%06d", arguments[2], number);
        rc = zoo_create(zh, path, "", 0, &ZOO_OPEN_ACL_UNSAFE, 0, NULL, 0);
        if (rc == ZOK)
            say("acknowledged %s", path);
        else
            say("error %s", rc == ZCONNECTIONLOSS ? "ConnectionLoss" : zerror(rc));
    }
    do
        rc = zoo_create(zh, end, "", 0, &ZOO_OPEN_ACL_UNSAFE, 0, NULL, 0);
    while (rc == ZCONNECTIONLOSS);
    for (waited_ms = 0; !__atomic_load_n(&has_fired, __ATOMIC_ACQUIRE) && waited_ms < MAX_WAIT_MS; waited_ms += 10)
        usleep(10000);
    if (!has_fired)
        say("error WatchLost");
    say("session %llx", (unsigned long long)zoo_client_id(zh)->client_id);
    say("done");
    /* The test ends the process, so that the session lives until then. */
    pause();
    return 0;
}
