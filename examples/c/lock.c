/*
 * Takes a lock in ZooKeeper, and holds it until Enter is pressed or the input ends.
 *
 *     lock HOST:PORT[,HOST:PORT...] PATH
 *
 * Each contender creates an ephemeral, numbered znode below PATH. The lowest number holds the lock.
 * Everybody else watches the znode just before their own, so a release wakes only one of them.
 */
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <zookeeper.h>

#define PREFIX "lock-"

enum { TIMEOUT_SECONDS = 10, PATH_BYTES = 1024 };

/* Posted when the session has begun, and when a watch fires. */
static sem_t woken;

/* Runs on a thread of the library. */
static void watcher(zhandle_t *, int type, int state, const char *, void *)
{
    if (type == ZOO_SESSION_EVENT && state != ZOO_CONNECTED_STATE) {
        /* The session may expire without our hearing of it, and then somebody else gets the lock.
         * So the work has to stop now. The server removes our znode when the session ends. */
        fputs("the connection is lost\n", stderr);
        _exit(1);
    }
    sem_post(&woken);
}

/* Ends the program after an error. Closing the session gives up our place at once. */
static void check(zhandle_t *client, int code, const char *what)
{
    if (code != ZOK) {
        fprintf(stderr, "%s: %s\n", what, zerror(code));
        zookeeper_close(client);
        exit(1);
    }
}

/* Writes the path of the contender just before `own` to `path`. Returns 0 if there is none. */
static int find_predecessor(zhandle_t *client, const char *lock, const char *own, char *path)
{
    struct String_vector children;
    const char *before = NULL;
    int is_listed = 0, is_found;

    check(client, zoo_get_children(client, lock, 0, &children), lock);
    for (int index = 0; index < children.count; index++) {
        const char *name = children.data[index];
        /* The numbers have ten digits, so the names sort as they do. */
        int order = strcmp(name, own);
        is_listed |= order == 0;
        if (order < 0 && strncmp(name, PREFIX, strlen(PREFIX)) == 0 &&
            (before == NULL || strcmp(name, before) > 0))
            before = name;
    }
    is_found = before != NULL;
    if (is_found)
        snprintf(path, PATH_BYTES, "%s/%s", lock, before);
    deallocate_String_vector(&children);
    check(client, is_listed ? ZOK : ZNONODE, own);
    return is_found;
}

int main(int count, char **arguments)
{
    char path[PATH_BYTES], own[PATH_BYTES];
    struct timespec deadline = {.tv_sec = time(NULL) + TIMEOUT_SECONDS};

    if (count != 3 || strlen(arguments[2]) > PATH_BYTES / 2) {
        fputs("usage: lock HOST:PORT[,HOST:PORT...] PATH\n", stderr);
        return 2;
    }
    const char *servers = arguments[1], *lock = arguments[2];
    setvbuf(stdout, NULL, _IOLBF, 0);
    sem_init(&woken, 0, 0);

    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    zhandle_t *client = zookeeper_init(servers, watcher, TIMEOUT_SECONDS * 1000, NULL, NULL, 0);
    if (client == NULL) {
        perror(servers);
        return 1;
    }
    check(client, sem_timedwait(&woken, &deadline) == 0 ? ZOK : ZOPERATIONTIMEOUT, servers);

    int code = zoo_create(client, lock, NULL, -1, &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT, NULL, 0);
    check(client, code == ZNODEEXISTS ? ZOK : code, lock);
    snprintf(path, sizeof path, "%s/" PREFIX, lock);
    code = zoo_create(client, path, NULL, -1, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL_SEQUENTIAL, own,
                      sizeof own);
    check(client, code, path);

    /* A predecessor may leave without having held the lock, so look again after each event. */
    while (find_predecessor(client, lock, strrchr(own, '/') + 1, path)) {
        char data[1];
        int length = sizeof data;
        /* Unlike zoo_exists, this leaves no watch behind if the znode has gone meanwhile. */
        code = zoo_get(client, path, 1, data, &length, NULL);
        if (code == ZNONODE)
            continue;
        check(client, code, path);
        printf("waiting for %s\n", path);
        sem_wait(&woken);
    }

    printf("holding %s\n", own);
    getchar();
    /* The end of the session deletes our znode, which releases the lock. */
    zookeeper_close(client);
    return 0;
}
