//! The exported data symbols. Executables contain copies of them (COPY relocations), so sizes must
//! equal those of Apache's C client, and mutable ones must always be read through the symbol.

use crate::records::{ACL, ACL_vector, Id};
use oxkeeper_proto::perms;
use std::cell::UnsafeCell;
use std::ffi::{c_char, c_int};
use std::sync::atomic::AtomicI32;

/// A value that C code may modify. The library itself never reads it.
#[repr(transparent)]
pub struct CGlobal<T>(UnsafeCell<T>);

// SAFETY: the library never accesses the contents.
unsafe impl<T> Sync for CGlobal<T> {}

macro_rules! numbers {
    ($($name:ident = $value:expr;)*) => {
        $(#[doc = "A constant of `zookeeper.h`."] #[unsafe(no_mangle)] pub static $name: c_int = $value;)*
    };
}

numbers! {
    ZOO_PERM_READ = 1;
    ZOO_PERM_WRITE = 2;
    ZOO_PERM_CREATE = 4;
    ZOO_PERM_DELETE = 8;
    ZOO_PERM_ADMIN = 16;
    ZOO_PERM_ALL = 31;
    ZOOKEEPER_WRITE = 1;
    ZOOKEEPER_READ = 2;
    ZOO_PERSISTENT = 0;
    ZOO_EPHEMERAL = 1;
    ZOO_PERSISTENT_SEQUENTIAL = 2;
    ZOO_EPHEMERAL_SEQUENTIAL = 3;
    ZOO_CONTAINER = 4;
    ZOO_PERSISTENT_WITH_TTL = 5;
    ZOO_PERSISTENT_SEQUENTIAL_WITH_TTL = 6;
    ZOO_SEQUENCE = 2;
    ZOO_EXPIRED_SESSION_STATE = -112;
    ZOO_AUTH_FAILED_STATE = -113;
    ZOO_CONNECTING_STATE = 1;
    ZOO_ASSOCIATING_STATE = 2;
    ZOO_CONNECTED_STATE = 3;
    ZOO_READONLY_STATE = 5;
    ZOO_SSL_CONNECTING_STATE = 7;
    ZOO_NOTCONNECTED_STATE = 999;
    ZOO_CREATED_EVENT = 1;
    ZOO_DELETED_EVENT = 2;
    ZOO_CHANGED_EVENT = 3;
    ZOO_CHILD_EVENT = 4;
    ZOO_SESSION_EVENT = -1;
    ZOO_NOTWATCHING_EVENT = -2;
}

/// The log level: 0 (off) to 4 (debug). The `LOG_` macros compiled into applications read it.
#[unsafe(no_mangle)]
pub static logLevel: AtomicI32 = AtomicI32::new(3);

const fn id(scheme: *const c_char, id: *const c_char) -> Id {
    Id { scheme: scheme.cast_mut(), id: id.cast_mut() }
}

const fn single_entry_acl(entry: &CGlobal<ACL>) -> CGlobal<ACL_vector> {
    CGlobal(UnsafeCell::new(ACL_vector { count: 1, data: entry.0.get() }))
}

const fn entry(perms: i32, id: Id) -> CGlobal<ACL> {
    CGlobal(UnsafeCell::new(ACL { perms, id }))
}

const ANYONE: Id = id(c"world".as_ptr(), c"anyone".as_ptr());
const AUTHENTICATED: Id = id(c"auth".as_ptr(), c"".as_ptr());

static OPEN_ACL: CGlobal<ACL> = entry(perms::ALL, ANYONE);
static READ_ACL: CGlobal<ACL> = entry(perms::READ, ANYONE);
static CREATOR_ACL: CGlobal<ACL> = entry(perms::ALL, AUTHENTICATED);

/// The identity `world:anyone`.
#[unsafe(no_mangle)]
pub static ZOO_ANYONE_ID_UNSAFE: CGlobal<Id> = CGlobal(UnsafeCell::new(ANYONE));
/// The identities that the client has authenticated as.
#[unsafe(no_mangle)]
pub static ZOO_AUTH_IDS: CGlobal<Id> = CGlobal(UnsafeCell::new(AUTHENTICATED));
/// Grants all permissions to anyone.
#[unsafe(no_mangle)]
pub static ZOO_OPEN_ACL_UNSAFE: CGlobal<ACL_vector> = single_entry_acl(&OPEN_ACL);
/// Grants anyone permission to read.
#[unsafe(no_mangle)]
pub static ZOO_READ_ACL_UNSAFE: CGlobal<ACL_vector> = single_entry_acl(&READ_ACL);
/// Grants all permissions to the identities of the creator.
#[unsafe(no_mangle)]
pub static ZOO_CREATOR_ALL_ACL: CGlobal<ACL_vector> = single_entry_acl(&CREATOR_ACL);
