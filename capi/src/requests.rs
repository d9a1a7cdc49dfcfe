//! The asynchronous functions. Each converts its arguments to an [`Operation`] and its completion
//! function to a [`Callback`].

use crate::arguments::{BadArgument, acl, data as bytes, string};
use crate::completion::{
    AclFn, Callback, ClientInfoFn, DataFn, NumberFn, Pending, StatFn, StringFn, StringStatFn,
    StringsFn, StringsStatFn, VoidFn,
};
use crate::errors::{ZBADARGUMENTS, ZINVALIDSTATE, ZNOWATCHER, ZOK, ZUNIMPLEMENTED};
use crate::handle::{Handle, handle};
use crate::log::log;
use crate::multi::{self, InvalidMulti, Op, OpResult};
use crate::records::ACL_vector;
use crate::watchers::{self, WatcherFn};
use oxkeeper_client::{
    AclRef, AddWatchMode, CreateMode, Operation, SubmitError, WatcherId, WatchesToRemove,
};
use std::ffi::{c_char, c_int, c_void};

/// `ZooWatcherType` of the header. Applications may pass any number.
pub type WatcherType = c_int;

/// `ZooAddWatchMode` of `zookeeper_ext.h`. Applications may pass any number.
pub type AddMode = c_int;

/// Submits an operation with a callback.
fn start(zh: &Handle, operation: &Operation<'_>, callback: Callback, data: *const c_void) -> c_int {
    submit_with(Pending { callback, data }, |tag| zh.engine.submit(tag, operation))
}

/// Creates the tag of a request, submits it by `submit`, and frees the tag if that fails.
fn submit_with(pending: Pending, submit: impl FnOnce(u64) -> Result<(), SubmitError>) -> c_int {
    let tag = pending.into_tag();
    match submit(tag) {
        Ok(()) => ZOK,
        Err(error) => {
            // SAFETY: a rejected request never completes, so this is the only use of the tag.
            drop(unsafe { Pending::from_tag(tag) });
            error.code().0
        }
    }
}

/// Returns the default watcher if the watch flag is set.
pub fn default_watcher_if(zh: &Handle, watch: c_int) -> Option<WatcherId> {
    (watch != 0).then(|| zh.default_watcher.id())
}

/// Returns the id of a watcher function and its context.
pub fn watcher_id(watcher: WatcherFn, context: *mut c_void) -> Option<WatcherId> {
    watcher.map(|watcher| watchers::id(watcher, context))
}

/// The arguments that all create functions have in common.
pub struct NewNode {
    /// `path`
    pub path: *const c_char,
    /// `value`
    pub value: *const c_char,
    /// `valuelen`
    pub length: c_int,
    /// `acl`
    pub acl: *const ACL_vector,
    /// `mode`
    pub mode: c_int,
    /// `ttl`, or -1
    pub ttl_ms: i64,
}

impl NewNode {
    /// Converts the arguments to an operation. `acl` is the converted [`NewNode::acl`].
    ///
    /// # Safety
    /// The pointers are null or valid for `'a`.
    pub unsafe fn operation<'a>(
        &self,
        acl: &'a [AclRef<'a>],
        with_stat: bool,
    ) -> Option<Operation<'a>> {
        // SAFETY: the caller's promise.
        let (path, data) = unsafe { (string(self.path)?, bytes(self.value, self.length).ok()?) };
        Some(Operation::Create {
            path,
            data,
            acl: Some(acl),
            mode: CreateMode(self.mode),
            ttl_ms: self.ttl_ms,
            with_stat,
        })
    }
}

/// Implements the asynchronous create functions.
///
/// # Safety
/// As `zookeeper.h` requires.
unsafe fn start_create(
    zh: *mut Handle,
    node: &NewNode,
    callback: Callback,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(acl)) = (unsafe { (handle(zh), acl(node.acl)) }) else {
        return ZBADARGUMENTS;
    };
    // SAFETY: the caller's promise.
    match unsafe { node.operation(&acl, matches!(callback, Callback::StringStat(_))) } {
        Some(operation) => start(zh, &operation, callback, data),
        None => ZBADARGUMENTS,
    }
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_acreate(
    zh: *mut Handle,
    path: *const c_char,
    value: *const c_char,
    valuelen: c_int,
    acl_entries: *const ACL_vector,
    mode: c_int,
    completion: StringFn,
    data: *const c_void,
) -> c_int {
    let node = NewNode { path, value, length: valuelen, acl: acl_entries, mode, ttl_ms: -1 };
    // SAFETY: the caller's promise.
    unsafe { start_create(zh, &node, Callback::String(completion), data) }
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_acreate_ttl(
    zh: *mut Handle,
    path: *const c_char,
    value: *const c_char,
    valuelen: c_int,
    acl_entries: *const ACL_vector,
    mode: c_int,
    ttl: i64,
    completion: StringFn,
    data: *const c_void,
) -> c_int {
    let node = NewNode { path, value, length: valuelen, acl: acl_entries, mode, ttl_ms: ttl };
    // SAFETY: the caller's promise.
    unsafe { start_create(zh, &node, Callback::String(completion), data) }
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_acreate2(
    zh: *mut Handle,
    path: *const c_char,
    value: *const c_char,
    valuelen: c_int,
    acl_entries: *const ACL_vector,
    mode: c_int,
    completion: StringStatFn,
    data: *const c_void,
) -> c_int {
    let node = NewNode { path, value, length: valuelen, acl: acl_entries, mode, ttl_ms: -1 };
    // SAFETY: the caller's promise.
    unsafe { start_create(zh, &node, Callback::StringStat(completion), data) }
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_acreate2_ttl(
    zh: *mut Handle,
    path: *const c_char,
    value: *const c_char,
    valuelen: c_int,
    acl_entries: *const ACL_vector,
    mode: c_int,
    ttl: i64,
    completion: StringStatFn,
    data: *const c_void,
) -> c_int {
    let node = NewNode { path, value, length: valuelen, acl: acl_entries, mode, ttl_ms: ttl };
    // SAFETY: the caller's promise.
    unsafe { start_create(zh, &node, Callback::StringStat(completion), data) }
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_adelete(
    zh: *mut Handle,
    path: *const c_char,
    version: c_int,
    completion: VoidFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    start(zh, &Operation::Delete { path, version }, Callback::Void(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_aexists(
    zh: *mut Handle,
    path: *const c_char,
    watch: c_int,
    completion: StatFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    let operation = Operation::Exists { path, watch: default_watcher_if(zh, watch) };
    start(zh, &operation, Callback::Stat(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_awexists(
    zh: *mut Handle,
    path: *const c_char,
    watcher: WatcherFn,
    context: *mut c_void,
    completion: StatFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    let operation = Operation::Exists { path, watch: watcher_id(watcher, context) };
    start(zh, &operation, Callback::Stat(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_aget(
    zh: *mut Handle,
    path: *const c_char,
    watch: c_int,
    completion: DataFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    let operation = Operation::GetData { path, watch: default_watcher_if(zh, watch) };
    start(zh, &operation, Callback::Data(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_awget(
    zh: *mut Handle,
    path: *const c_char,
    watcher: WatcherFn,
    context: *mut c_void,
    completion: DataFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    let operation = Operation::GetData { path, watch: watcher_id(watcher, context) };
    start(zh, &operation, Callback::Data(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_aget_children(
    zh: *mut Handle,
    path: *const c_char,
    watch: c_int,
    completion: StringsFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    let watch = default_watcher_if(zh, watch);
    let operation = Operation::GetChildren { path, watch, with_stat: false };
    start(zh, &operation, Callback::Strings(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_awget_children(
    zh: *mut Handle,
    path: *const c_char,
    watcher: WatcherFn,
    context: *mut c_void,
    completion: StringsFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    let watch = watcher_id(watcher, context);
    let operation = Operation::GetChildren { path, watch, with_stat: false };
    start(zh, &operation, Callback::Strings(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_aget_children2(
    zh: *mut Handle,
    path: *const c_char,
    watch: c_int,
    completion: StringsStatFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    let watch = default_watcher_if(zh, watch);
    let operation = Operation::GetChildren { path, watch, with_stat: true };
    start(zh, &operation, Callback::StringsStat(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_awget_children2(
    zh: *mut Handle,
    path: *const c_char,
    watcher: WatcherFn,
    context: *mut c_void,
    completion: StringsStatFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    let watch = watcher_id(watcher, context);
    let operation = Operation::GetChildren { path, watch, with_stat: true };
    start(zh, &operation, Callback::StringsStat(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_agetconfig(
    zh: *mut Handle,
    watch: c_int,
    completion: DataFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let Some(zh) = (unsafe { handle(zh) }) else { return ZBADARGUMENTS };
    let operation = Operation::GetConfig { watch: default_watcher_if(zh, watch) };
    start(zh, &operation, Callback::Data(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_awgetconfig(
    zh: *mut Handle,
    watcher: WatcherFn,
    context: *mut c_void,
    completion: DataFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let Some(zh) = (unsafe { handle(zh) }) else { return ZBADARGUMENTS };
    let operation = Operation::GetConfig { watch: watcher_id(watcher, context) };
    start(zh, &operation, Callback::Data(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_areconfig(
    zh: *mut Handle,
    joining: *const c_char,
    leaving: *const c_char,
    members: *const c_char,
    version: i64,
    completion: DataFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise. Each list may be null.
    let (Some(zh), joining, leaving, members) =
        (unsafe { (handle(zh), string(joining), string(leaving), string(members)) })
    else {
        return ZBADARGUMENTS;
    };
    let operation = Operation::Reconfig { joining, leaving, members, from_config: version };
    start(zh, &operation, Callback::Data(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_aset(
    zh: *mut Handle,
    path: *const c_char,
    buffer: *const c_char,
    buflen: c_int,
    version: c_int,
    completion: StatFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path), Ok(value)) =
        (unsafe { (handle(zh), string(path), bytes(buffer, buflen)) })
    else {
        return ZBADARGUMENTS;
    };
    start(zh, &Operation::SetData { path, data: value, version }, Callback::Stat(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_async(
    zh: *mut Handle,
    path: *const c_char,
    completion: StringFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    start(zh, &Operation::Sync { path }, Callback::String(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_aget_acl(
    zh: *mut Handle,
    path: *const c_char,
    completion: AclFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    start(zh, &Operation::GetAcl { path }, Callback::Acl(completion), data)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_aset_acl(
    zh: *mut Handle,
    path: *const c_char,
    version: c_int,
    entries: *mut ACL_vector,
    completion: VoidFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path), Some(acl)) = (unsafe { (handle(zh), string(path), acl(entries)) })
    else {
        return ZBADARGUMENTS;
    };
    let operation = Operation::SetAcl { path, acl: Some(&acl), version };
    start(zh, &operation, Callback::Void(completion), data)
}

/// Converts the operations of a multi and passes them to `submit`, with their result targets.
///
/// # Safety
/// As the header says of `zoo_multi`.
pub unsafe fn with_multi(
    zh: &Handle,
    count: c_int,
    ops: *const Op,
    results: *mut OpResult,
    submit: impl FnOnce(&Operation<'_>, multi::ResultTargets) -> c_int,
) -> c_int {
    let mut acls = Vec::new();
    // SAFETY: the caller's promise.
    match unsafe { multi::read(count, ops, results, &mut acls) } {
        Ok((operations, targets)) => submit(&Operation::Multi(&operations), targets),
        Err(InvalidMulti::BadArguments) => ZBADARGUMENTS,
        Err(InvalidMulti::Unimplemented(kind)) => {
            log!(
                zh.common.log(),
                Error,
                c"zoo_amulti",
                "Unimplemented sub-op type={kind} in multi-op"
            );
            ZUNIMPLEMENTED
        }
    }
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_amulti(
    zh: *mut Handle,
    count: c_int,
    ops: *const Op,
    results: *mut OpResult,
    completion: VoidFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let Some(zh) = (unsafe { handle(zh) }) else { return ZBADARGUMENTS };
    // SAFETY: the caller's promise.
    unsafe {
        with_multi(zh, count, ops, results, |operation, targets| {
            start(zh, operation, Callback::Multi(completion, Box::new(targets)), data)
        })
    }
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_add_auth(
    zh: *mut Handle,
    scheme: *const c_char,
    cert: *const c_char,
    cert_len: c_int,
    completion: VoidFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(scheme)) = (unsafe { (handle(zh), string(scheme)) }) else {
        return ZBADARGUMENTS;
    };

    let state = zh.common.status.state();
    // Rejected while disconnected (state 0), as in Apache's C client: applications rely on this to
    // retry (ZOOKEEPER-800).
    if state <= 0 {
        return ZINVALIDSTATE;
    }

    let credentials = if cert.is_null() {
        &[][..]
    } else {
        // SAFETY: the caller's promise.
        match unsafe { bytes(cert, cert_len) } {
            Ok(credentials) => credentials.unwrap_or_default(),
            Err(BadArgument) => return ZBADARGUMENTS,
        }
    };

    let pending = Pending { callback: Callback::Void(completion), data };
    submit_with(pending, |tag| zh.engine.add_auth(tag, scheme, credentials))
}

/// Converts a `ZooWatcherType`.
pub fn watches_to_remove(kind: c_int) -> Option<WatchesToRemove> {
    [
        WatchesToRemove::Children,
        WatchesToRemove::Data,
        WatchesToRemove::Any,
        WatchesToRemove::Persistent,
        WatchesToRemove::PersistentRecursive,
    ]
    .into_iter()
    .find(|which| *which as c_int == kind)
}

/// Removes watches. A local removal is complete when this returns; its completion function is
/// called later.
fn start_removal(
    zh: &Handle,
    path: &[u8],
    kind: c_int,
    watcher: Option<WatcherId>,
    is_local: bool,
    pending: Pending,
) -> c_int {
    let Some(which) = watches_to_remove(kind) else { return ZNOWATCHER };
    submit_with(pending, |tag| zh.engine.remove_watches(tag, path, which, watcher, is_local))
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_aremove_watches(
    zh: *mut Handle,
    path: *const c_char,
    kind: WatcherType,
    watcher: WatcherFn,
    context: *mut c_void,
    local: c_int,
    completion: VoidFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise. The header declares `void_completion_t *` but means the
    // function itself.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    let pending = Pending { callback: Callback::Void(completion), data };
    start_removal(zh, path, kind, watcher_id(watcher, context), local != 0, pending)
}

/// See `zookeeper.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_aremove_all_watches(
    zh: *mut Handle,
    path: *const c_char,
    kind: WatcherType,
    local: c_int,
    completion: VoidFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: as above.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    let pending = Pending { callback: Callback::Void(completion), data };
    start_removal(zh, path, kind, None, local != 0, pending)
}

/// See `zookeeper_ext.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_aadd_watch(
    zh: *mut Handle,
    path: *const c_char,
    mode: AddMode,
    watcher: WatcherFn,
    context: *mut c_void,
    completion: VoidFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    let (Some(mode), Some(watcher)) = (add_watch_mode(mode), watcher_id(watcher, context)) else {
        return ZBADARGUMENTS;
    };
    start(zh, &Operation::AddWatch { path, mode, watcher }, Callback::Void(completion), data)
}

/// See `zookeeper_ext.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_awho_am_i(
    zh: *mut Handle,
    completion: ClientInfoFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let Some(zh) = (unsafe { handle(zh) }) else { return ZBADARGUMENTS };
    start(zh, &Operation::WhoAmI, Callback::ClientInfo(completion), data)
}

/// See `zookeeper_ext.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_aget_ephemerals(
    zh: *mut Handle,
    prefix: *const c_char,
    completion: StringsFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(prefix)) = (unsafe { (handle(zh), string(prefix)) }) else {
        return ZBADARGUMENTS;
    };
    start(zh, &Operation::GetEphemerals { prefix }, Callback::Paths(completion), data)
}

/// See `zookeeper_ext.h`.
///
/// # Safety
/// As the header says: valid or null pointers, a handle that has not been closed.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_aget_all_children_number(
    zh: *mut Handle,
    path: *const c_char,
    completion: NumberFn,
    data: *const c_void,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(path)) = (unsafe { (handle(zh), string(path)) }) else {
        return ZBADARGUMENTS;
    };
    start(zh, &Operation::GetAllChildrenNumber { path }, Callback::Number(completion), data)
}

/// Converts a `ZooAddWatchMode`.
pub fn add_watch_mode(mode: c_int) -> Option<AddWatchMode> {
    [AddWatchMode::Persistent, AddWatchMode::PersistentRecursive]
        .into_iter()
        .find(|known| *known as c_int == mode)
}
