//! The functions that only the static archives export: serialisation to and from buffers
//! (`recordio.h`) and of each record (`records.rs`). `oxkeeper-capi` defines the records.
//!
//! An *archive* is jute's reader (`iarchive`) or writer (`oarchive`): a table of functions, one for
//! each primitive type. This file implements both for a memory buffer. The functions return 0 or a
//! negative errno.

use oxkeeper_capi::memory::Buffer;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr;

/// `struct iarchive` of `recordio.h`.
#[repr(C)]
#[expect(missing_docs, reason = "named as in the header")]
pub struct InArchive {
    pub start_record: unsafe extern "C" fn(*mut InArchive, *const c_char) -> c_int,
    pub end_record: unsafe extern "C" fn(*mut InArchive, *const c_char) -> c_int,
    pub start_vector: unsafe extern "C" fn(*mut InArchive, *const c_char, *mut i32) -> c_int,
    pub end_vector: unsafe extern "C" fn(*mut InArchive, *const c_char) -> c_int,
    pub boolean: unsafe extern "C" fn(*mut InArchive, *const c_char, *mut i32) -> c_int,
    pub int: unsafe extern "C" fn(*mut InArchive, *const c_char, *mut i32) -> c_int,
    pub long: unsafe extern "C" fn(*mut InArchive, *const c_char, *mut i64) -> c_int,
    pub buffer: unsafe extern "C" fn(*mut InArchive, *const c_char, *mut Buffer) -> c_int,
    pub string: unsafe extern "C" fn(*mut InArchive, *const c_char, *mut *mut c_char) -> c_int,
    pub priv_: *mut c_void,
}

/// `struct oarchive` of `recordio.h`.
#[repr(C)]
#[expect(missing_docs, reason = "named as in the header")]
pub struct OutArchive {
    pub start_record: unsafe extern "C" fn(*mut OutArchive, *const c_char) -> c_int,
    pub end_record: unsafe extern "C" fn(*mut OutArchive, *const c_char) -> c_int,
    pub start_vector: unsafe extern "C" fn(*mut OutArchive, *const c_char, *const i32) -> c_int,
    pub end_vector: unsafe extern "C" fn(*mut OutArchive, *const c_char) -> c_int,
    pub boolean: unsafe extern "C" fn(*mut OutArchive, *const c_char, *const i32) -> c_int,
    pub int: unsafe extern "C" fn(*mut OutArchive, *const c_char, *const i32) -> c_int,
    pub long: unsafe extern "C" fn(*mut OutArchive, *const c_char, *const i64) -> c_int,
    pub buffer: unsafe extern "C" fn(*mut OutArchive, *const c_char, *const Buffer) -> c_int,
    pub string: unsafe extern "C" fn(*mut OutArchive, *const c_char, *mut *mut c_char) -> c_int,
    pub priv_: *mut c_void,
}

/// Returns from the function if the result is not 0.
macro_rules! return_on_error {
    ($result:expr) => {
        match $result {
            0 => {}
            failure => return failure,
        }
    };
}

/// Serialises or deserialises one member of a record. The first argument is either a pair of
/// functions in brackets, for a record or vector, or the name of the archive's function for a
/// primitive type.
macro_rules! member {
    ([$serialize:ident $deserialize:ident] $_verb:ident serialize $archive:expr, $tag:expr, $value:expr) => {
        return_on_error!($serialize($archive, $tag, $value))
    };
    ([$serialize:ident $deserialize:ident] $_verb:ident deserialize $archive:expr, $tag:expr, $value:expr) => {
        return_on_error!($deserialize($archive, $tag, $value))
    };
    ($primitive:ident $_verb:ident $_direction:ident $archive:expr, $tag:expr, $value:expr) => {
        return_on_error!(((*$archive).$primitive)($archive, $tag, $value))
    };
}

/// Defines the serialisation functions of a record.
macro_rules! record {
    ($name:ident, $serialize:ident, $deserialize:ident { $($kind:tt $field:ident,)* }) => {
        /// Writes the record. Returns 0 or the error of the archive.
        ///
        /// # Safety
        /// The archive and the record are valid.
        #[unsafe(no_mangle)]
        pub unsafe extern "C" fn $serialize(out: *mut crate::OutArchive, tag: *const std::ffi::c_char, v: *mut $name) -> std::ffi::c_int {
            // SAFETY: the caller's promise; the archive's functions keep theirs.
            unsafe {
                return_on_error!(((*out).start_record)(out, tag));
                $(member!($kind verb serialize out, concat!(stringify!($field), "\0").as_ptr().cast(), &raw mut (*v).$field);)*
                ((*out).end_record)(out, tag)
            }
        }

        /// Reads the record. Returns 0 or an error, after which the caller still has to free the
        /// record.
        ///
        /// # Safety
        /// The archive is valid, the record may be overwritten.
        #[unsafe(no_mangle)]
        pub unsafe extern "C" fn $deserialize(input: *mut crate::InArchive, tag: *const std::ffi::c_char, v: *mut $name) -> std::ffi::c_int {
            // SAFETY: the caller's promise. All members are numbers and pointers, for which zeros
            // are valid.
            unsafe {
                std::ptr::write_bytes(v, 0, 1);
                return_on_error!(((*input).start_record)(input, tag));
                $(member!($kind verb deserialize input, concat!(stringify!($field), "\0").as_ptr().cast(), &raw mut (*v).$field);)*
                ((*input).end_record)(input, tag)
            }
        }
    };
}

/// Defines the serialisation functions of a vector.
macro_rules! vector {
    ($name:ident, $serialize:ident, $deserialize:ident, $allocate:ident, $kind:tt) => {
        /// Writes the vector. Returns 0 or the error of the archive.
        ///
        /// # Safety
        /// The archive and the vector are valid.
        #[unsafe(no_mangle)]
        pub unsafe extern "C" fn $serialize(out: *mut crate::OutArchive, tag: *const std::ffi::c_char, v: *mut $name) -> std::ffi::c_int {
            // SAFETY: the caller's promise; the elements are within the count.
            unsafe {
                return_on_error!(((*out).start_vector)(out, tag, &raw const (*v).count));
                for i in 0..usize::try_from((*v).count).unwrap_or(0) {
                    member!($kind verb serialize out, c"data".as_ptr(), (*v).data.add(i));
                }
                ((*out).end_vector)(out, tag)
            }
        }

        /// Reads the vector. Returns 0 or an error, after which the caller still has to free the
        /// vector.
        ///
        /// # Safety
        /// The archive is valid, the vector may be overwritten.
        #[unsafe(no_mangle)]
        pub unsafe extern "C" fn $deserialize(input: *mut crate::InArchive, tag: *const std::ffi::c_char, v: *mut $name) -> std::ffi::c_int {
            // SAFETY: the caller's promise; as many elements as were allocated.
            unsafe {
                let mut count = 0;
                std::ptr::write_bytes(v, 0, 1);
                return_on_error!(((*input).start_vector)(input, tag, &raw mut count));
                return_on_error!(crate::check_count(input, count));
                $allocate(v, count);
                if (*v).count != count.max(0) {
                    return -libc::ENOMEM;
                }
                for i in 0..usize::try_from(count).unwrap_or(0) {
                    member!($kind verb deserialize input, c"data".as_ptr(), (*v).data.add(i));
                }
                ((*input).end_vector)(input, tag)
            }
        }
    };
}

#[rustfmt::skip]
pub mod records;

/// The buffer of an archive and the position in it.
struct Bytes {
    start: *mut c_char,
    /// The size of the buffer. When writing, this is its capacity.
    length: usize,
    /// The offset of the next byte to read or write.
    position: usize,
}

/// The initial size of an archive for writing, as in Apache's C client.
const INITIAL_BYTES: usize = 128;

/// Returns the buffer of an archive for writing.
///
/// # Safety
/// `archive` is from [`create_buffer_oarchive`].
unsafe fn output_bytes<'a>(archive: *mut OutArchive) -> &'a mut Bytes {
    // SAFETY: the caller's promise.
    unsafe { &mut *(*archive).priv_.cast() }
}

/// Returns the buffer of an archive for reading.
///
/// # Safety
/// `archive` is from [`create_buffer_iarchive`].
unsafe fn input_bytes<'a>(archive: *mut InArchive) -> &'a mut Bytes {
    // SAFETY: the caller's promise.
    unsafe { &mut *(*archive).priv_.cast() }
}

impl Bytes {
    fn append(&mut self, bytes: &[u8]) -> c_int {
        let end = self.position + bytes.len();
        if end > self.length {
            let capacity = end.max(self.length * 2);
            // SAFETY: null or memory of `malloc`.
            let grown = unsafe { libc::realloc(self.start.cast(), capacity) };
            if grown.is_null() {
                return -libc::ENOMEM;
            }
            self.start = grown.cast();
            self.length = capacity;
        }

        // SAFETY: the buffer has at least `end` bytes.
        unsafe {
            ptr::copy_nonoverlapping(
                bytes.as_ptr(),
                self.start.add(self.position).cast(),
                bytes.len(),
            )
        };
        self.position = end;
        0
    }

    fn take(&mut self, count: usize) -> Option<&[u8]> {
        if count > self.length - self.position {
            return None;
        }
        // SAFETY: within the length.
        let bytes =
            unsafe { std::slice::from_raw_parts(self.start.add(self.position).cast(), count) };
        self.position += count;
        Some(bytes)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }
}

/// Rejects a vector's element count if it exceeds the remaining bytes, since every element takes at
/// least one byte. An archive that the application implements cannot be checked, and passes.
///
/// # Safety
/// `archive` is valid.
unsafe fn check_count(archive: *mut InArchive, count: i32) -> c_int {
    // SAFETY: the caller's promise. Archives with the function `in_int` have `Bytes`.
    let remaining = unsafe {
        if !ptr::fn_addr_eq(
            (*archive).int,
            in_int as unsafe extern "C" fn(*mut InArchive, *const c_char, *mut i32) -> c_int,
        ) {
            return 0;
        }

        let bytes = input_bytes(archive);
        bytes.length - bytes.position
    };
    if usize::try_from(count).is_ok_and(|count| count > remaining) { -libc::E2BIG } else { 0 }
}

unsafe extern "C" fn out_noop(_: *mut OutArchive, _: *const c_char) -> c_int {
    0
}

unsafe extern "C" fn out_int(
    archive: *mut OutArchive,
    _: *const c_char,
    value: *const i32,
) -> c_int {
    // SAFETY: called for archives of this library, with a valid value.
    unsafe { output_bytes(archive).append(&(*value).to_be_bytes()) }
}

unsafe extern "C" fn out_long(
    archive: *mut OutArchive,
    _: *const c_char,
    value: *const i64,
) -> c_int {
    // SAFETY: as above.
    unsafe { output_bytes(archive).append(&(*value).to_be_bytes()) }
}

unsafe extern "C" fn out_boolean(
    archive: *mut OutArchive,
    _: *const c_char,
    value: *const i32,
) -> c_int {
    // SAFETY: as above.
    unsafe { output_bytes(archive).append(&[u8::from(*value != 0)]) }
}

unsafe extern "C" fn out_buffer(
    archive: *mut OutArchive,
    _: *const c_char,
    value: *const Buffer,
) -> c_int {
    // SAFETY: as above; the buffer has the given length.
    unsafe {
        let Some(buffer) = value.as_ref() else {
            return output_bytes(archive).append(&(-1_i32).to_be_bytes());
        };
        return_on_error!(output_bytes(archive).append(&buffer.len.to_be_bytes()));
        match usize::try_from(buffer.len) {
            Ok(length) if length > 0 && !buffer.buff.is_null() => {
                output_bytes(archive).append(std::slice::from_raw_parts(buffer.buff.cast(), length))
            }
            _ => 0,
        }
    }
}

unsafe extern "C" fn out_string(
    archive: *mut OutArchive,
    _: *const c_char,
    value: *mut *mut c_char,
) -> c_int {
    // SAFETY: as above; the string is null or NUL-terminated.
    unsafe {
        if (*value).is_null() {
            return output_bytes(archive).append(&(-1_i32).to_be_bytes());
        }

        let text = CStr::from_ptr(*value).to_bytes();
        let Ok(length) = i32::try_from(text.len()) else { return -libc::E2BIG };
        return_on_error!(output_bytes(archive).append(&length.to_be_bytes()));
        output_bytes(archive).append(text)
    }
}

unsafe extern "C" fn in_noop(_: *mut InArchive, _: *const c_char) -> c_int {
    0
}

unsafe extern "C" fn in_int(archive: *mut InArchive, _: *const c_char, value: *mut i32) -> c_int {
    // SAFETY: called for archives of this library, with a valid destination.
    unsafe {
        let Some(bytes) = input_bytes(archive).array() else { return -libc::E2BIG };
        *value = i32::from_be_bytes(bytes);
    }
    0
}

unsafe extern "C" fn in_long(archive: *mut InArchive, _: *const c_char, value: *mut i64) -> c_int {
    // SAFETY: as above.
    unsafe {
        let Some(bytes) = input_bytes(archive).array() else { return -libc::E2BIG };
        *value = i64::from_be_bytes(bytes);
    }
    0
}

unsafe extern "C" fn in_boolean(
    archive: *mut InArchive,
    _: *const c_char,
    value: *mut i32,
) -> c_int {
    // SAFETY: as above.
    unsafe {
        let Some([byte]) = input_bytes(archive).array() else { return -libc::E2BIG };
        *value = i32::from(byte as i8);
    }
    0
}

/// Reads a length-prefixed buffer, and returns its length and a NUL-terminated copy from `malloc`.
/// Returns `None` for a length of -1, which stands for null.
///
/// # Safety
/// `archive` is from [`create_buffer_iarchive`].
unsafe fn in_bytes(archive: *mut InArchive) -> Result<Option<(i32, *mut c_char)>, c_int> {
    // SAFETY: the caller's promise.
    let from = unsafe { input_bytes(archive) };
    let length = i32::from_be_bytes(from.array().ok_or(-libc::E2BIG)?);
    let Ok(count) = usize::try_from(length) else {
        return if length == -1 { Ok(None) } else { Err(-libc::EINVAL) };
    };

    let copy = oxkeeper_capi::memory::copy_string(from.take(count).ok_or(-libc::E2BIG)?);
    if copy.is_null() { Err(-libc::ENOMEM) } else { Ok(Some((length, copy))) }
}

unsafe extern "C" fn in_buffer(
    archive: *mut InArchive,
    _: *const c_char,
    value: *mut Buffer,
) -> c_int {
    // SAFETY: as above.
    unsafe {
        match in_bytes(archive) {
            Ok(bytes) => {
                let (len, buff) = bytes.unwrap_or((-1, ptr::null_mut()));
                *value = Buffer { len, buff };
                0
            }
            Err(error) => error,
        }
    }
}

unsafe extern "C" fn in_string(
    archive: *mut InArchive,
    _: *const c_char,
    value: *mut *mut c_char,
) -> c_int {
    // SAFETY: as above.
    unsafe {
        match in_bytes(archive) {
            Ok(Some((_, text))) => {
                *value = text;
                0
            }
            // Apache's C client rejects null strings.
            Ok(None) => -libc::EINVAL,
            Err(error) => error,
        }
    }
}

/// Moves a value to memory of `malloc`. Returns null if no memory is left.
fn allocate<T>(value: T) -> *mut T {
    // SAFETY: `malloc` aligns for all C types, which these are.
    unsafe {
        let memory = libc::malloc(size_of::<T>()).cast::<T>();
        if !memory.is_null() {
            memory.write(value);
        }
        memory
    }
}

/// See `recordio.h`.
#[unsafe(no_mangle)]
pub extern "C" fn create_buffer_oarchive() -> *mut OutArchive {
    // SAFETY: any size is allowed.
    let start = unsafe { libc::malloc(INITIAL_BYTES) }.cast::<c_char>();
    let length = if start.is_null() { 0 } else { INITIAL_BYTES };
    let bytes = allocate(Bytes { start, length, position: 0 });
    let archive = allocate(OutArchive {
        start_record: out_noop,
        end_record: out_noop,
        start_vector: out_int,
        end_vector: out_noop,
        boolean: out_boolean,
        int: out_int,
        long: out_long,
        buffer: out_buffer,
        string: out_string,
        priv_: bytes.cast(),
    });

    if bytes.is_null() || archive.is_null() {
        // SAFETY: null or memory of `malloc`.
        unsafe {
            libc::free(start.cast());
            libc::free(bytes.cast());
            libc::free(archive.cast());
        }
        return ptr::null_mut();
    }

    archive
}

/// See `recordio.h`.
///
/// # Safety
/// `archive` points to an archive of [`create_buffer_oarchive`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn close_buffer_oarchive(archive: *mut *mut OutArchive, free_buffer: c_int) {
    // SAFETY: the caller's promise.
    unsafe {
        let bytes = (**archive).priv_.cast::<Bytes>();
        if free_buffer != 0 {
            libc::free((*bytes).start.cast());
        }
        libc::free(bytes.cast());
        libc::free((*archive).cast());
        *archive = ptr::null_mut();
    }
}

/// See `recordio.h`.
#[unsafe(no_mangle)]
pub extern "C" fn create_buffer_iarchive(buffer: *mut c_char, len: c_int) -> *mut InArchive {
    let length = if buffer.is_null() { 0 } else { usize::try_from(len).unwrap_or(0) };
    let bytes = allocate(Bytes { start: buffer, length, position: 0 });
    let archive = allocate(InArchive {
        start_record: in_noop,
        end_record: in_noop,
        start_vector: in_int,
        end_vector: in_noop,
        boolean: in_boolean,
        int: in_int,
        long: in_long,
        buffer: in_buffer,
        string: in_string,
        priv_: bytes.cast(),
    });

    if bytes.is_null() || archive.is_null() {
        // SAFETY: null or memory of `malloc`.
        unsafe {
            libc::free(bytes.cast());
            libc::free(archive.cast());
        }
        return ptr::null_mut();
    }

    archive
}

/// See `recordio.h`.
///
/// # Safety
/// `archive` points to an archive of [`create_buffer_iarchive`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn close_buffer_iarchive(archive: *mut *mut InArchive) {
    // SAFETY: the caller's promise.
    unsafe {
        libc::free((**archive).priv_);
        libc::free((*archive).cast());
        *archive = ptr::null_mut();
    }
}

/// See `recordio.h`.
///
/// # Safety
/// `archive` is from [`create_buffer_oarchive`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn get_buffer(archive: *mut OutArchive) -> *mut c_char {
    // SAFETY: the caller's promise.
    unsafe { output_bytes(archive).start }
}

/// See `recordio.h`.
///
/// # Safety
/// `archive` is from [`create_buffer_oarchive`].
#[unsafe(no_mangle)]
pub unsafe extern "C" fn get_buffer_len(archive: *mut OutArchive) -> c_int {
    // SAFETY: the caller's promise.
    c_int::try_from(unsafe { output_bytes(archive).position }).unwrap_or(c_int::MAX)
}
