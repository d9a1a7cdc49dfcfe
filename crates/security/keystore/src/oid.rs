//! Object identifiers of the algorithms that protect key stores.

// Hash functions.
pub(crate) const SHA1: &str = "1.3.14.3.2.26";
pub(crate) const SHA224: &str = "2.16.840.1.101.3.4.2.4";
pub(crate) const SHA256: &str = "2.16.840.1.101.3.4.2.1";
pub(crate) const SHA384: &str = "2.16.840.1.101.3.4.2.2";
pub(crate) const SHA512: &str = "2.16.840.1.101.3.4.2.3";
pub(crate) const SHA512_224: &str = "2.16.840.1.101.3.4.2.5";
pub(crate) const SHA512_256: &str = "2.16.840.1.101.3.4.2.6";

// HMACs.
pub(crate) const HMAC_SHA1: &str = "1.2.840.113549.2.7";
pub(crate) const HMAC_SHA224: &str = "1.2.840.113549.2.8";
pub(crate) const HMAC_SHA256: &str = "1.2.840.113549.2.9";
pub(crate) const HMAC_SHA384: &str = "1.2.840.113549.2.10";
pub(crate) const HMAC_SHA512: &str = "1.2.840.113549.2.11";
pub(crate) const HMAC_SHA512_224: &str = "1.2.840.113549.2.12";
pub(crate) const HMAC_SHA512_256: &str = "1.2.840.113549.2.13";
pub(crate) const HMAC_SHA3_512: &str = "2.16.840.1.101.3.4.2.16";

// Ciphers.
pub(crate) const AES128_CBC: &str = "2.16.840.1.101.3.4.1.2";
pub(crate) const AES192_CBC: &str = "2.16.840.1.101.3.4.1.22";
pub(crate) const AES256_CBC: &str = "2.16.840.1.101.3.4.1.42";
pub(crate) const AES256_CCM: &str = "2.16.840.1.101.3.4.1.47";
pub(crate) const AES256_WRAP_PAD: &str = "2.16.840.1.101.3.4.1.48";
pub(crate) const DES_EDE3_CBC: &str = "1.2.840.113549.3.7";

// PKCS #5 (RFC 8018).
pub(crate) const PBE_MD5_DES: &str = "1.2.840.113549.1.5.3";
pub(crate) const PBE_SHA1_DES: &str = "1.2.840.113549.1.5.10";
pub(crate) const PBKDF2: &str = "1.2.840.113549.1.5.12";
pub(crate) const PBES2: &str = "1.2.840.113549.1.5.13";
pub(crate) const PBMAC1: &str = "1.2.840.113549.1.5.14";

// PKCS #12 (RFC 7292).
pub(crate) const PBE_SHA1_RC4_128: &str = "1.2.840.113549.1.12.1.1";
pub(crate) const PBE_SHA1_RC4_40: &str = "1.2.840.113549.1.12.1.2";
pub(crate) const PBE_SHA1_DES_EDE3: &str = "1.2.840.113549.1.12.1.3";
pub(crate) const PBE_SHA1_DES_EDE2: &str = "1.2.840.113549.1.12.1.4";
pub(crate) const PBE_SHA1_RC2_128: &str = "1.2.840.113549.1.12.1.5";
pub(crate) const PBE_SHA1_RC2_40: &str = "1.2.840.113549.1.12.1.6";

// Other schemes.
pub(crate) const JCEKS_PBE_MD5_DES_EDE3: &str = "1.3.6.1.4.1.42.2.19.1";
pub(crate) const SCRYPT: &str = "1.3.6.1.4.1.11591.4.11";
