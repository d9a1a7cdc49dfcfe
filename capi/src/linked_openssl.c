/*
 * The functions of tls.rs. Only the static archives contain this file. In a shared library these references would make
 * a program export parts of its static OpenSSL, which the system's libssl would then mix with its own.
 */
#include "linked.h"

any_function oxkeeper_static_openssl(const char *name)
{
    FIND(TLS_client_method);
    FIND(SSL_CTX_new);
    FIND(SSL_CTX_free);
    FIND(SSL_CTX_set_verify);
    FIND(SSL_CTX_load_verify_locations);
    FIND(SSL_CTX_set_default_verify_paths);
    FIND(SSL_CTX_use_certificate_chain_file);
    FIND(SSL_CTX_set_default_passwd_cb_userdata);
    FIND(SSL_CTX_use_PrivateKey_file);
    FIND(SSL_CTX_check_private_key);
    FIND(SSL_new);
    FIND(SSL_ctrl);
    FIND(SSL_get0_param);
    FIND(SSL_set1_host);
    FIND(SSL_set_hostflags);
    FIND(X509_VERIFY_PARAM_set1_ip_asc);
    FIND(X509_VERIFY_PARAM_set_flags);
    FIND(SSL_free);
    FIND(SSL_set_bio);
    FIND(SSL_connect);
    FIND(SSL_read);
    FIND(SSL_write);
    FIND(SSL_shutdown);
    FIND(SSL_get_error);
    FIND(SSL_get_verify_result);
    FIND(X509_verify_cert_error_string);
    FIND(SSL_get_peer_cert_chain);
    FIND(OPENSSL_sk_value);
    FIND(X509_check_host);
    FIND(X509_check_ip_asc);
    FIND(X509_STORE_new);
    FIND(X509_STORE_free);
    FIND(X509_STORE_add_cert);
    FIND(X509_get_default_cert_file);
    FIND(X509_get_default_cert_dir);
    FIND(X509_free);
    FIND(PEM_read_bio_X509_AUX);
    FIND(BIO_new_mem_buf);
    FIND(BIO_free);
    FIND(X509_STORE_set_flags);
    FIND(X509_STORE_CTX_new);
    FIND(X509_STORE_CTX_free);
    FIND(X509_STORE_CTX_init);
    FIND(X509_STORE_CTX_set_default);
    FIND(X509_verify_cert);
    FIND(BIO_s_mem);
    FIND(BIO_new);
    FIND(BIO_read);
    FIND(BIO_write);
    FIND(ERR_clear_error);
    FIND(ERR_get_error);
    FIND(ERR_reason_error_string);
    return NULL;
}
