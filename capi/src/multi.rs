//! Multi requests: conversion of `zoo_op_t` and `zoo_op_result_t`.

use crate::completion::stat;
use crate::errors::{ZMARSHALLINGERROR, ZOK, ZRUNTIMEINCONSISTENCY};
use crate::memory::copy_to_buffer;
use crate::records::{ACL_vector, Stat};
use oxkeeper_client::reply::{self, MultiResult};
use oxkeeper_client::{AclRef, Chroot, CreateMode, MultiOp};
use oxkeeper_proto::{InternalKind, OpCode, OpKind, WriteKind};
use std::ffi::{c_char, c_int};
use std::ptr;

/// `create_op` of `zoo_op_t`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct CreateOp {
    path: *const c_char,
    data: *const c_char,
    datalen: c_int,
    buf: *mut c_char,
    buflen: c_int,
    acl: *const ACL_vector,
    flags: c_int,
    ttl: i64,
}

/// `delete_op` and `check_op`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct VersionOp {
    path: *const c_char,
    version: c_int,
}

/// `set_op`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct SetOp {
    path: *const c_char,
    data: *const c_char,
    datalen: c_int,
    version: c_int,
    stat: *mut Stat,
}

/// The union in `zoo_op_t`.
#[repr(C)]
pub union OpBody {
    create: CreateOp,
    version: VersionOp,
    set: SetOp,
}

/// The member of [`OpBody`] that an operation uses.
enum Member {
    Create,
    Version,
    Set,
}

/// Returns `None` for operations that a multi cannot contain.
fn member(kind: c_int) -> Option<Member> {
    Some(match OpCode(kind).kind()? {
        OpKind::Write(
            WriteKind::Create
            | WriteKind::Create2
            | WriteKind::CreateContainer
            | WriteKind::CreateTtl,
        ) => Member::Create,
        OpKind::Write(WriteKind::Delete) | OpKind::Internal(InternalKind::Check) => Member::Version,
        OpKind::Write(WriteKind::SetData) => Member::Set,
        OpKind::Write(
            WriteKind::SetAcl
            | WriteKind::Multi
            | WriteKind::Reconfig
            | WriteKind::KeeperMulti
            | WriteKind::CheckNotExists
            | WriteKind::CreateIfNotExists
            | WriteKind::RemoveRecursive,
        )
        | OpKind::Read(_)
        | OpKind::Control(_)
        | OpKind::Internal(
            InternalKind::Notification
            | InternalKind::DeleteContainer
            | InternalKind::CreateSession
            | InternalKind::Error,
        ) => return None,
    })
}

/// `zoo_op_t`.
#[repr(C)]
pub struct Op {
    kind: c_int,
    body: OpBody,
}

/// `zoo_op_result_t`.
#[repr(C)]
pub struct OpResult {
    err: c_int,
    value: *mut c_char,
    valuelen: c_int,
    stat: *mut Stat,
}

// Applications are compiled with this layout.
#[cfg(target_pointer_width = "64")]
const _: () = assert!(size_of::<Op>() == 72 && size_of::<OpResult>() == 32);

/// Which fields of an operation's `zoo_op_result_t` are filled in, besides its return code.
#[derive(Clone, Copy)]
enum ResultFields {
    Path,
    /// An extension of `zookeeper_ext.h`: the path and the Stat of the new node.
    PathAndStat,
    Stat,
    Nothing,
}

/// The application's array of `zoo_op_result_t`, and which fields to fill in each element.
pub struct ResultTargets {
    results: *mut OpResult,
    result_fields: Box<[ResultFields]>,
}

/// An invalid multi.
pub enum InvalidMulti {
    /// An operation type that a multi cannot contain.
    Unimplemented(c_int),
    /// A null pointer or an invalid length.
    BadArguments,
}

/// Converts the operations and prepares the results. The operations borrow `acls` and the memory of
/// the application.
///
/// # Errors
/// [`InvalidMulti`]
///
/// # Safety
/// `ops` and `results` hold `count` elements, and the pointers in the operations are valid.
pub unsafe fn read<'a, 'b>(
    count: c_int,
    ops: *const Op,
    results: *mut OpResult,
    acls: &'b mut Vec<Vec<AclRef<'a>>>,
) -> Result<(Vec<MultiOp<'b>>, ResultTargets), InvalidMulti>
where
    'a: 'b,
{
    let count = usize::try_from(count).unwrap_or(0);
    if count > 0 && (ops.is_null() || results.is_null()) {
        return Err(InvalidMulti::BadArguments);
    }

    // SAFETY: the caller's promise; not null.
    let ops = if count == 0 { &[] } else { unsafe { std::slice::from_raw_parts(ops, count) } };
    for op in ops {
        if member(op.kind).is_none() {
            return Err(InvalidMulti::Unimplemented(op.kind));
        }
    }

    // The operations borrow their ACLs, so all of those are converted first.
    for op in ops {
        acls.push(match member(op.kind) {
            Some(Member::Version | Member::Set) | None => Vec::new(),
            // SAFETY: `create` is the member of this type; the caller's promise for the ACL.
            Some(Member::Create) => unsafe {
                crate::arguments::acl(op.body.create.acl).ok_or(InvalidMulti::BadArguments)?
            },
        });
    }

    let acls: &'b [Vec<AclRef<'a>>] = acls;
    let mut result_fields = Vec::with_capacity(count);
    let mut operations = Vec::with_capacity(count);
    for (i, (op, acl)) in ops.iter().zip(acls).enumerate() {
        // SAFETY: within `count`; the member that belongs to the type; the caller's promise for its
        // pointers.
        let (operation, fields) = unsafe {
            let result = results.add(i);
            match member(op.kind).ok_or(InvalidMulti::Unimplemented(op.kind))? {
                Member::Version => {
                    let VersionOp { path, version } = op.body.version;
                    let path = crate::arguments::string(path).ok_or(InvalidMulti::BadArguments)?;
                    let operation = if op.kind == OpCode::DELETE.0 {
                        MultiOp::Delete { path, version }
                    } else {
                        MultiOp::Check { path, version }
                    };
                    (operation, ResultFields::Nothing)
                }
                Member::Set => {
                    let SetOp { path, data, datalen, version, stat } = op.body.set;
                    let path = crate::arguments::string(path).ok_or(InvalidMulti::BadArguments)?;
                    let data = crate::arguments::data(data, datalen)
                        .map_err(|_| InvalidMulti::BadArguments)?;
                    (*result).stat = stat;
                    (MultiOp::SetData { path, data, version }, ResultFields::Stat)
                }
                Member::Create => {
                    let CreateOp { path, data, datalen, buf, buflen, acl: _, flags, ttl } =
                        op.body.create;
                    let path = crate::arguments::string(path).ok_or(InvalidMulti::BadArguments)?;
                    let data = crate::arguments::data(data, datalen)
                        .map_err(|_| InvalidMulti::BadArguments)?;

                    let mode = CreateMode(flags);
                    (*result).value = buf;
                    (*result).valuelen = buflen;

                    let with_stat = op.kind == OpCode::CREATE2.0;
                    let ttl_ms = if mode.is_ttl() { ttl } else { -1 };
                    let fields = if with_stat || mode.is_ttl() {
                        ResultFields::PathAndStat
                    } else {
                        ResultFields::Path
                    };
                    (
                        MultiOp::Create { path, data, acl: Some(acl), mode, ttl_ms, with_stat },
                        fields,
                    )
                }
            }
        };
        operations.push(operation);
        result_fields.push(fields);
    }

    Ok((operations, ResultTargets { results, result_fields: result_fields.into() }))
}

impl ResultTargets {
    /// Writes the results and returns the first return code that is neither ZOK nor
    /// ZRUNTIMEINCONSISTENCY.
    ///
    /// # Safety
    /// The results are still valid, as the header requires.
    pub unsafe fn finish(&self, chroot: &Chroot, rc: c_int, body: &[u8]) -> c_int {
        let decoded =
            if rc == ZOK { reply::multi(body).map_err(|_| ZMARSHALLINGERROR) } else { Err(rc) };
        let results = match decoded {
            Ok(results) if results.len() == self.result_fields.len() => results,
            // Without a result for each operation, all of them get the return code of the request.
            other => {
                let rc = other.err().unwrap_or(ZMARSHALLINGERROR);
                for i in 0..self.result_fields.len() {
                    // SAFETY: the caller's promise.
                    unsafe { self.fail(i, rc) };
                }
                return rc;
            }
        };

        let mut multi_rc = ZOK;
        for (i, result) in results.iter().enumerate() {
            // SAFETY: the caller's promise; within the count.
            unsafe {
                let to = &mut *self.results.add(i);
                match (self.result_fields[i], result) {
                    (_, MultiResult::Error(code)) => {
                        if multi_rc == ZOK && code.0 != ZRUNTIMEINCONSISTENCY {
                            multi_rc = code.0;
                        }
                        self.fail(i, code.0);
                    }
                    (
                        ResultFields::Path | ResultFields::PathAndStat,
                        MultiResult::Created { path, stat: reply_stat },
                    ) => {
                        to.err = ZOK;
                        if !to.value.is_null() {
                            copy_to_buffer(chroot.cut_or_keep(path), to.value, to.valuelen);
                        }
                        if matches!(self.result_fields[i], ResultFields::PathAndStat)
                            && let Some(reply_stat) = reply_stat
                            && !to.stat.is_null()
                        {
                            *to.stat = stat(reply_stat);
                        }
                    }
                    (ResultFields::Stat, MultiResult::Set(reply_stat)) => {
                        to.err = ZOK;
                        if !to.stat.is_null() {
                            *to.stat = stat(reply_stat);
                        }
                    }
                    (ResultFields::Nothing, MultiResult::Deleted | MultiResult::Checked) => {
                        to.err = ZOK
                    }
                    _ => {
                        multi_rc = ZMARSHALLINGERROR;
                        self.fail(i, multi_rc);
                    }
                }
            }
        }
        multi_rc
    }

    /// Sets the return code of operation `i`, and sets the output pointers of its result to null.
    ///
    /// # Safety
    /// As [`ResultTargets::finish`].
    unsafe fn fail(&self, i: usize, rc: c_int) {
        // SAFETY: the caller's promise.
        let to = unsafe { &mut *self.results.add(i) };
        to.err = rc;
        match self.result_fields[i] {
            ResultFields::Path => to.value = ptr::null_mut(),
            ResultFields::Stat => to.stat = ptr::null_mut(),
            ResultFields::PathAndStat => {
                to.value = ptr::null_mut();
                to.stat = ptr::null_mut();
            }
            ResultFields::Nothing => {}
        }
    }
}

/// Returns the opcode for a create mode. Container and TTL nodes have their own opcodes, and all
/// other modes use `ordinary`.
fn create_op(mode: c_int, ordinary: OpCode) -> OpCode {
    match CreateMode(mode) {
        CreateMode::CONTAINER => OpCode::CREATE_CONTAINER,
        mode if mode.is_ttl() => OpCode::CREATE_TTL,
        _ => ordinary,
    }
}

/// Writes the type of an operation and the matching member of its union.
///
/// # Safety
/// `to` is null or points to an operation.
unsafe fn init(to: *mut Op, op: OpCode, body: OpBody) {
    if !to.is_null() {
        // SAFETY: the caller's promise. Only the member in use is written, which leaves the rest of
        // the union as it was.
        unsafe {
            (*to).kind = op.0;
            match member(op.0) {
                Some(Member::Version) => (*to).body.version = body.version,
                Some(Member::Set) => (*to).body.set = body.set,
                Some(Member::Create) => (*to).body.create = body.create,
                None => unreachable!("a multi cannot contain {op:?}"),
            }
        }
    }
}

/// See `zookeeper.h`.
///
/// # Safety
/// `op` is null or points to an operation; what it will point to outlives the multi.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn zoo_create_op_init(
    op: *mut Op,
    path: *const c_char,
    value: *const c_char,
    valuelen: c_int,
    acl: *const ACL_vector,
    mode: c_int,
    path_buffer: *mut c_char,
    path_buffer_len: c_int,
) {
    let create = CreateOp {
        path,
        data: value,
        datalen: valuelen,
        buf: path_buffer,
        buflen: path_buffer_len,
        acl,
        flags: mode,
        ttl: 0,
    };
    // SAFETY: the caller's promise.
    unsafe { init(op, create_op(mode, OpCode::CREATE), OpBody { create }) };
}

/// See `zookeeper_ext.h`.
///
/// # Safety
/// As [`zoo_create_op_init`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn zoo_create2_op_init(
    op: *mut Op,
    path: *const c_char,
    value: *const c_char,
    valuelen: c_int,
    acl: *const ACL_vector,
    mode: c_int,
    path_buffer: *mut c_char,
    path_buffer_len: c_int,
) {
    let create = CreateOp {
        path,
        data: value,
        datalen: valuelen,
        buf: path_buffer,
        buflen: path_buffer_len,
        acl,
        flags: mode,
        ttl: 0,
    };
    // SAFETY: the caller's promise.
    unsafe { init(op, create_op(mode, OpCode::CREATE2), OpBody { create }) };
}

/// See `zookeeper_ext.h`.
///
/// # Safety
/// As [`zoo_create_op_init`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn zoo_create_ttl_op_init(
    op: *mut Op,
    path: *const c_char,
    value: *const c_char,
    valuelen: c_int,
    acl: *const ACL_vector,
    mode: c_int,
    ttl: i64,
    path_buffer: *mut c_char,
    path_buffer_len: c_int,
) {
    let create = CreateOp {
        path,
        data: value,
        datalen: valuelen,
        buf: path_buffer,
        buflen: path_buffer_len,
        acl,
        flags: mode,
        ttl,
    };
    // SAFETY: the caller's promise.
    unsafe { init(op, create_op(mode, OpCode::CREATE2), OpBody { create }) };
}

/// See `zookeeper.h`.
///
/// # Safety
/// As [`zoo_create_op_init`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn zoo_delete_op_init(op: *mut Op, path: *const c_char, version: c_int) {
    // SAFETY: the caller's promise.
    unsafe { init(op, OpCode::DELETE, OpBody { version: VersionOp { path, version } }) };
}

/// See `zookeeper.h`.
///
/// # Safety
/// As [`zoo_create_op_init`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn zoo_set_op_init(
    op: *mut Op,
    path: *const c_char,
    buffer: *const c_char,
    buflen: c_int,
    version: c_int,
    stat: *mut Stat,
) {
    // SAFETY: the caller's promise.
    unsafe {
        init(
            op,
            OpCode::SET_DATA,
            OpBody { set: SetOp { path, data: buffer, datalen: buflen, version, stat } },
        )
    };
}

/// See `zookeeper.h`.
///
/// # Safety
/// As [`zoo_create_op_init`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn zoo_check_op_init(op: *mut Op, path: *const c_char, version: c_int) {
    // SAFETY: the caller's promise.
    unsafe { init(op, OpCode::CHECK, OpBody { version: VersionOp { path, version } }) };
}
