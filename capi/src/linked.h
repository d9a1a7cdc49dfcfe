/*
 * Finds the functions of a library that the program has linked itself. The references are weak, which stable Rust
 * cannot express: they are null if the program lacks the function, and pull nothing out of an archive.
 */
#include <string.h>

typedef void (*any_function)(void);

#define FIND(function) \
    do { \
        extern void function(void) __attribute__((weak, visibility("default"))); \
        if (strcmp(name, #function) == 0) \
            return function; \
    } while (0)
