//! Completions of asynchronous requests: the C function to call and the conversion of the reply to
//! its arguments.
//!
//! A *tag* is the `u64` that identifies a request to the client state machine, which returns it
//! with the reply. It is the address of a `Pending`, or the address of a synchronous call with the
//! bit `SYNCHRONOUS` set, or 0 if nothing waits for the reply.

use crate::errors::{ZMARSHALLINGERROR, ZOK};
use crate::multi::ResultTargets;
use crate::records::{
    ACL_vector, ClientInfo_vector, Stat, String_vector, deallocate_ACL_vector,
    deallocate_ClientInfo_vector, deallocate_String_vector,
};
use crate::vectors::{client_paths, put_acl, put_identities, put_strings};
use oxkeeper_client::{Chroot, MIN_LARGE_FRAME_BYTES, clear_or_free, reply};
use oxkeeper_proto::JuteError;
use oxkeeper_proto::records as wire;
use std::ffi::{c_char, c_int, c_void};
use std::ptr;

/// `void_completion_t`. In this and the following function types, `None` is the null pointer.
pub type VoidFn = Option<unsafe extern "C-unwind" fn(rc: c_int, data: *const c_void)>;
/// `stat_completion_t`
pub type StatFn =
    Option<unsafe extern "C-unwind" fn(rc: c_int, stat: *const Stat, data: *const c_void)>;
/// `data_completion_t`
pub type DataFn = Option<
    unsafe extern "C-unwind" fn(
        rc: c_int,
        value: *const c_char,
        length: c_int,
        stat: *const Stat,
        data: *const c_void,
    ),
>;
/// `strings_completion_t`
pub type StringsFn = Option<
    unsafe extern "C-unwind" fn(rc: c_int, strings: *const String_vector, data: *const c_void),
>;
/// `strings_stat_completion_t`
pub type StringsStatFn = Option<
    unsafe extern "C-unwind" fn(
        rc: c_int,
        strings: *const String_vector,
        stat: *const Stat,
        data: *const c_void,
    ),
>;
/// `string_completion_t`
pub type StringFn =
    Option<unsafe extern "C-unwind" fn(rc: c_int, value: *const c_char, data: *const c_void)>;
/// `string_stat_completion_t`
pub type StringStatFn = Option<
    unsafe extern "C-unwind" fn(
        rc: c_int,
        value: *const c_char,
        stat: *const Stat,
        data: *const c_void,
    ),
>;
/// `acl_completion_t`
pub type AclFn = Option<
    unsafe extern "C-unwind" fn(
        rc: c_int,
        acl: *mut ACL_vector,
        stat: *mut Stat,
        data: *const c_void,
    ),
>;
/// `client_info_completion_t` of `zookeeper_ext.h`
pub type ClientInfoFn = Option<
    unsafe extern "C-unwind" fn(rc: c_int, infos: *const ClientInfo_vector, data: *const c_void),
>;
/// `number_completion_t` of `zookeeper_ext.h`
pub type NumberFn =
    Option<unsafe extern "C-unwind" fn(rc: c_int, number: c_int, data: *const c_void)>;

/// The completion function of a request.
#[expect(missing_docs, reason = "named after the function types")]
pub enum Callback {
    Void(VoidFn),
    Stat(StatFn),
    Data(DataFn),
    Strings(StringsFn),
    /// The strings are paths, from which the chroot is removed.
    Paths(StringsFn),
    StringsStat(StringsStatFn),
    String(StringFn),
    StringStat(StringStatFn),
    Acl(AclFn),
    /// The results of the multi are written to the targets before the function is called.
    Multi(VoidFn, Box<ResultTargets>),
    ClientInfo(ClientInfoFn),
    Number(NumberFn),
}

/// An outstanding asynchronous request. Its address is the tag of the request.
pub struct Pending {
    /// The completion function.
    pub callback: Callback,
    /// The application's pointer for the completion function.
    pub data: *const c_void,
}

/// The bit that marks the tag of a synchronous call. It is never set in other tags, because the
/// address of a [`Pending`] is even.
pub const SYNCHRONOUS: u64 = 1;

impl Pending {
    /// Converts to a tag, which owns the memory until [`Pending::from_tag`].
    pub fn into_tag(self) -> u64 {
        Box::into_raw(Box::new(self)).expose_provenance() as u64
    }

    /// Converts back from a tag.
    ///
    /// # Safety
    /// The tag is from [`Pending::into_tag`] and is converted back only once.
    pub unsafe fn from_tag(tag: u64) -> Self {
        // SAFETY: the caller's promise.
        unsafe { *Box::from_raw(ptr::with_exposed_provenance_mut(tag as usize)) }
    }
}

/// A reusable buffer for the strings and data that are passed to callbacks. Rust's allocator is
/// `malloc`, so programs may cast the data to a structure. For vectors, see `with_vector`.
#[derive(Default)]
pub struct Scratch {
    bytes: Vec<u8>,
}

impl Scratch {
    /// Frees the buffer if it is large.
    pub fn trim(&mut self) {
        clear_or_free(&mut self.bytes);
    }

    /// Returns a NUL-terminated copy that is valid until the next call.
    pub fn string(&mut self, text: &[u8]) -> *const c_char {
        self.bytes.clear();
        self.bytes.reserve(text.len() + 1);
        self.bytes.extend_from_slice(text);
        self.bytes.push(0);
        self.bytes.as_ptr().cast()
    }
}

/// Returns the data of a reply for a completion function: aligned, and followed by a NUL.
///
/// A large reply usually needs no copy. Its buffer is padded to align the data, and the data is
/// followed by the Stat. The first byte of the Stat is the highest byte of the epoch in `czxid`,
/// which is normally 0 and serves as the NUL.
#[inline]
fn data_argument(body: &[u8], value: &[u8], scratch: &mut Scratch) -> *const c_char {
    // The data follows its length.
    let in_place = &body[size_of::<i32>()..];
    let is_usable = value.len() >= MIN_LARGE_FRAME_BYTES
        && in_place.as_ptr().cast::<libc::max_align_t>().is_aligned()
        && in_place[value.len()] == 0;
    if is_usable { in_place.as_ptr().cast() } else { scratch.string(value) }
}

/// Converts a length to a C count. Lengths within one frame always fit.
pub(crate) fn count(length: usize) -> i32 {
    i32::try_from(length).unwrap_or(i32::MAX)
}

/// Converts a Stat.
pub fn stat(stat: &wire::Stat) -> Stat {
    Stat {
        czxid: stat.czxid,
        mzxid: stat.mzxid,
        ctime: stat.ctime,
        mtime: stat.mtime,
        version: stat.version,
        cversion: stat.cversion,
        aversion: stat.aversion,
        ephemeralOwner: stat.ephemeral_owner,
        dataLength: stat.data_length,
        numChildren: stat.num_children,
        pzxid: stat.pzxid,
    }
}

/// Decodes the reply of a successful request. An error is the return code for the callback.
fn read<'a, T>(
    rc: c_int,
    body: &'a [u8],
    read: impl FnOnce(&'a [u8]) -> Result<T, JuteError>,
) -> Result<T, c_int> {
    if rc == ZOK { read(body).map_err(|_| ZMARSHALLINGERROR) } else { Err(rc) }
}

/// Returns an error if a decoded reply lacks its Stat.
fn with_stat<T>((value, stat): (T, Option<wire::Stat>)) -> Result<(T, wire::Stat), JuteError> {
    Ok((value, stat.ok_or(JuteError::EndOfInput)?))
}

/// Passes a new vector to a completion function and then frees it. The function may free it too, as
/// the Node.js client does: `deallocate` leaves an empty vector behind.
///
/// # Safety
/// `deallocate` frees what `make` allocates and may be called twice.
unsafe fn with_vector<V>(
    mut vector: V,
    make: impl FnOnce(&mut V) -> c_int,
    function: impl FnOnce(c_int, *mut V),
    deallocate: unsafe extern "C" fn(*mut V) -> c_int,
) {
    /// Frees the vector also if the function throws an exception.
    struct VectorGuard<V>(*mut V, unsafe extern "C" fn(*mut V) -> c_int);
    impl<V> Drop for VectorGuard<V> {
        fn drop(&mut self) {
            // SAFETY: the promise of the caller of `with_vector`.
            unsafe { (self.1)(self.0) };
        }
    }

    let status = make(&mut vector);
    let guard = VectorGuard(&raw mut vector, deallocate);
    function(status, if status == ZOK { guard.0 } else { ptr::null_mut() });
}

const NO_STRINGS: String_vector = String_vector { count: 0, data: ptr::null_mut() };
const NO_ACL: ACL_vector = ACL_vector { count: 0, data: ptr::null_mut() };
const NO_IDENTITIES: ClientInfo_vector = ClientInfo_vector { count: 0, data: ptr::null_mut() };

/// Passes the strings of a reply to a completion function.
///
/// # Safety
/// As [`Pending::call`].
unsafe fn call_with_strings<'a>(
    function: StringsFn,
    strings: Result<impl ExactSizeIterator<Item = &'a [u8]>, c_int>,
    data: *const c_void,
) {
    let Some(function) = function else { return };
    // SAFETY: the caller's promise; the vector lives until the function returns.
    unsafe {
        match strings {
            Ok(strings) => with_vector(
                NO_STRINGS,
                |vector| put_strings(strings, vector),
                |rc, vector| function(rc, vector, data),
                deallocate_String_vector,
            ),
            Err(rc) => function(rc, ptr::null(), data),
        }
    }
}

/// Passes the strings and the Stat of a reply to a completion function.
///
/// # Safety
/// As [`Pending::call`].
unsafe fn call_with_strings_and_stat(
    function: StringsStatFn,
    rc: c_int,
    body: &[u8],
    data: *const c_void,
) {
    let Some(function) = function else { return };
    // SAFETY: the caller's promise; the vector lives until the function returns.
    unsafe {
        match read(rc, body, |body| with_stat(reply::strings(body)?)) {
            Ok((strings, reply_stat)) => with_vector(
                NO_STRINGS,
                |vector| put_strings(strings, vector),
                |rc, vector| function(rc, vector, &stat(&reply_stat), data),
                deallocate_String_vector,
            ),
            Err(rc) => function(rc, ptr::null(), ptr::null(), data),
        }
    }
}

/// Passes the ACL and the Stat of a reply to a completion function.
///
/// # Safety
/// As [`Pending::call`].
unsafe fn call_with_acl(function: AclFn, rc: c_int, body: &[u8], data: *const c_void) {
    let Some(function) = function else { return };
    // SAFETY: the caller's promise; the vector lives until the function returns.
    unsafe {
        match read(rc, body, reply::acl) {
            Ok((entries, reply_stat)) => with_vector(
                NO_ACL,
                |vector| put_acl(&entries, vector),
                |rc, vector| function(rc, vector, &mut stat(&reply_stat), data),
                deallocate_ACL_vector,
            ),
            Err(rc) => function(rc, ptr::null_mut(), ptr::null_mut(), data),
        }
    }
}

/// Passes the identities of a reply to a completion function.
///
/// # Safety
/// As [`Pending::call`].
unsafe fn call_with_identities(
    function: ClientInfoFn,
    rc: c_int,
    body: &[u8],
    data: *const c_void,
) {
    let Some(function) = function else { return };
    // SAFETY: the caller's promise; the vector lives until the function returns.
    unsafe {
        match read(rc, body, reply::identities) {
            Ok(identities) => with_vector(
                NO_IDENTITIES,
                |vector| put_identities(&identities, vector),
                |rc, vector| function(rc, vector, data),
                deallocate_ClientInfo_vector,
            ),
            Err(rc) => function(rc, ptr::null(), data),
        }
    }
}

impl Pending {
    /// Calls the completion function with the return code and the decoded reply. Null functions are
    /// skipped; Apache's C client crashes on some of them.
    ///
    /// # Safety
    /// The function and `data` come from the application. No lock is held.
    pub unsafe fn call(self, chroot: &Chroot, rc: c_int, body: &[u8], scratch: &mut Scratch) {
        let data = self.data;
        // SAFETY: the function has the type of its variant, and its arguments live until it
        // returns.
        unsafe {
            match self.callback {
                Callback::Void(function) => {
                    if let Some(function) = function {
                        function(rc, data);
                    }
                }
                Callback::Multi(function, targets) => {
                    let rc = targets.finish(chroot, rc, body);
                    if let Some(function) = function {
                        function(rc, data);
                    }
                }
                Callback::Stat(Some(function)) => match read(rc, body, reply::stat) {
                    Ok(reply_stat) => function(ZOK, &stat(&reply_stat), data),
                    Err(rc) => function(rc, ptr::null(), data),
                },
                Callback::Data(Some(function)) => match read(rc, body, reply::data) {
                    Ok((value, reply_stat)) => {
                        let (value, length) = value.map_or((ptr::null(), -1), |value| {
                            (data_argument(body, value, scratch), count(value.len()))
                        });
                        function(ZOK, value, length, &stat(&reply_stat), data);
                    }
                    Err(rc) => function(rc, ptr::null(), 0, ptr::null(), data),
                },
                Callback::Strings(function) => {
                    let names = read(rc, body, |body| Ok(reply::strings(body)?.0));
                    call_with_strings(function, names, data);
                }
                Callback::Paths(function) => {
                    let paths =
                        read(rc, body, |body| Ok(client_paths(chroot, reply::strings(body)?.0)));
                    call_with_strings(function, paths, data);
                }
                Callback::StringsStat(function) => {
                    call_with_strings_and_stat(function, rc, body, data)
                }
                Callback::String(Some(function)) => match read(rc, body, reply::path) {
                    Ok(path) => function(ZOK, scratch.string(chroot.cut_or_keep(path)), data),
                    Err(rc) => function(rc, ptr::null(), data),
                },
                Callback::StringStat(Some(function)) => {
                    match read(rc, body, |body| with_stat(reply::created(body)?)) {
                        Ok((path, reply_stat)) => function(
                            ZOK,
                            scratch.string(chroot.cut_or_keep(path)),
                            &stat(&reply_stat),
                            data,
                        ),
                        Err(rc) => function(rc, ptr::null(), ptr::null(), data),
                    }
                }
                Callback::Acl(function) => call_with_acl(function, rc, body, data),
                Callback::ClientInfo(function) => call_with_identities(function, rc, body, data),
                Callback::Number(Some(function)) => match read(rc, body, reply::number) {
                    Ok(number) => function(ZOK, number, data),
                    Err(rc) => function(rc, 0, data),
                },
                Callback::Stat(None)
                | Callback::Data(None)
                | Callback::String(None)
                | Callback::StringStat(None)
                | Callback::Number(None) => {}
            }
        }
    }
}
