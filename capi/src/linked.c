/* The program's own Cyrus SASL, which it has initialised, and its own OpenSSL. */
#include "linked.h"

any_function oxkeeper_linked_cyrus(const char *name)
{
    FIND(sasl_client_new);
    FIND(sasl_client_start);
    FIND(sasl_client_step);
    FIND(sasl_dispose);
    FIND(sasl_errstring);
    FIND(sasl_errdetail);
    return NULL;
}

any_function oxkeeper_static_openssl(const char *name) __attribute__((weak, visibility("hidden")));

any_function oxkeeper_linked_openssl(const char *name)
{
    return oxkeeper_static_openssl ? oxkeeper_static_openssl(name) : NULL;
}
