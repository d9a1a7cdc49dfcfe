//! Memory that is passed to or from the application. It is allocated with `malloc`, so that either
//! side can free it.

use std::ffi::{c_char, c_int};
use std::ptr;

/// `struct buffer` of `recordio.h`.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct Buffer {
    /// The length, or -1 for null data.
    pub len: i32,
    /// The bytes.
    pub buff: *mut c_char,
}

/// Frees a string and sets it to null.
///
/// # Safety
/// `s` is null or points to a string of libc's memory, or to null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn deallocate_String(s: *mut *mut c_char) {
    // SAFETY: the caller's promise.
    if let Some(s) = unsafe { s.as_mut() } {
        // SAFETY: null or memory of `malloc`. Setting it to null prevents a double free.
        unsafe { libc::free((*s).cast()) };
        *s = ptr::null_mut();
    }
}

/// Frees the bytes and sets them to null. The length stays, as in Apache's C client.
///
/// # Safety
/// `b` is null or points to a buffer of libc's memory.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn deallocate_Buffer(b: *mut Buffer) {
    // SAFETY: the caller's promise.
    if let Some(b) = unsafe { b.as_mut() } {
        // SAFETY: as above.
        unsafe { libc::free(b.buff.cast()) };
        b.buff = ptr::null_mut();
    }
}

/// Converts a 64-bit number between host and network byte order.
#[unsafe(no_mangle)]
pub extern "C" fn zoo_htonll(v: i64) -> i64 {
    v.to_be()
}

/// Allocates `len` zeroed elements. The vector is empty if `len` is not positive or no memory is
/// left.
pub(crate) fn allocate_elements<T>(count: &mut i32, data: &mut *mut T, len: i32) -> c_int {
    *count = 0;
    *data = ptr::null_mut();

    if let Ok(elements) = usize::try_from(len)
        && elements > 0
    {
        // SAFETY: calloc checks the product for overflow.
        let memory = unsafe { libc::calloc(elements, size_of::<T>()) }.cast::<T>();
        if !memory.is_null() {
            *count = len;
            *data = memory;
        }
    }
    0
}

/// Frees the elements and the vector's memory. The count stays, as in Apache's C client.
///
/// # Safety
/// `data` is null or holds `count` elements in memory of `malloc`, which `free` releases.
pub(crate) unsafe fn deallocate_elements<T>(
    count: i32,
    data: &mut *mut T,
    free: unsafe extern "C" fn(*mut T),
) -> c_int {
    if !data.is_null() {
        for i in 0..usize::try_from(count).unwrap_or(0) {
            // SAFETY: within the count; the caller's promise.
            unsafe { free(data.add(i)) };
        }
        // SAFETY: libc's memory.
        unsafe { libc::free((*data).cast()) };
        *data = ptr::null_mut();
    }
    0
}

/// Copies `bytes` to a NUL-terminated string in memory of `malloc`. Returns null if no memory is
/// left.
pub fn copy_string(bytes: &[u8]) -> *mut c_char {
    // SAFETY: the allocation has room for the bytes and the NUL.
    unsafe {
        let memory = libc::malloc(bytes.len() + 1).cast::<u8>();
        if !memory.is_null() {
            ptr::copy_nonoverlapping(bytes.as_ptr(), memory, bytes.len());
            *memory.add(bytes.len()) = 0;
        }
        memory.cast()
    }
}

/// Defines a record and the function that frees its members.
macro_rules! record {
    ($name:ident, $deallocate:ident { $($field:ident: $kind:ty $(=> $free:ident)?,)* }) => {
        #[doc = concat!("`struct ", stringify!($name), "` of the header.")]
        #[repr(C)]
        #[derive(Clone, Copy, Debug)]
        pub struct $name {
            $(#[doc = concat!("`", stringify!($field), "`")] pub $field: $kind,)*
        }

        /// Frees the members.
        ///
        /// # Safety
        /// `v` is null or points to a record whose members are in memory of `malloc`.
        #[unsafe(no_mangle)]
        pub unsafe extern "C" fn $deallocate(v: *mut $name) {
            let _ = v;
            $($(
                // SAFETY: the caller's promise; a null record is left alone.
                unsafe {
                    if !v.is_null() {
                        $free(&raw mut (*v).$field);
                    }
                }
            )?)*
        }
    };
}

/// Defines a vector and the functions that allocate and free it.
macro_rules! vector {
    ($name:ident of $element:ty, $allocate:ident, $deallocate:ident, $free:ident) => {
        #[doc = concat!("`struct ", stringify!($name), "` of the header.")]
        #[repr(C)]
        #[derive(Clone, Copy, Debug)]
        pub struct $name {
            /// The number of elements.
            pub count: i32,
            /// The elements.
            pub data: *mut $element,
        }

        /// Allocates `len` zeroed elements. Always returns 0.
        ///
        /// # Safety
        /// `v` is null or points to a vector that may be overwritten.
        #[unsafe(no_mangle)]
        pub unsafe extern "C" fn $allocate(v: *mut $name, len: i32) -> std::ffi::c_int {
            // SAFETY: the caller's promise.
            unsafe { v.as_mut() }
                .map_or(0, |v| crate::memory::allocate_elements(&mut v.count, &mut v.data, len))
        }

        /// Frees the elements. Always returns 0.
        ///
        /// # Safety
        /// `v` is null or points to a vector in memory of `malloc`.
        #[unsafe(no_mangle)]
        pub unsafe extern "C" fn $deallocate(v: *mut $name) -> std::ffi::c_int {
            unsafe extern "C" fn free(element: *mut $element) {
                // SAFETY: only called for the elements of the vector.
                unsafe { $free(element) };
            }
            // SAFETY: the caller's promise.
            unsafe { v.as_mut() }.map_or(0, |v| unsafe {
                crate::memory::deallocate_elements(v.count, &mut v.data, free)
            })
        }
    };
}

/// Copies a string into a buffer of `capacity` bytes, truncated and NUL-terminated.
///
/// # Safety
/// `to` is null or has room for `capacity` bytes.
pub unsafe fn copy_to_buffer(text: &[u8], to: *mut c_char, capacity: c_int) {
    let Ok(capacity @ 1..) = usize::try_from(capacity) else { return };
    if !to.is_null() {
        let length = text.len().min(capacity - 1);
        // SAFETY: `length` and the NUL fit into the room.
        unsafe {
            ptr::copy_nonoverlapping(text.as_ptr(), to.cast(), length);
            *to.add(length) = 0;
        }
    }
}
