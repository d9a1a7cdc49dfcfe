//! An owning pointer that frees an AWS-LC object on drop.

use std::ffi::c_long;
use std::ptr::{self, NonNull};

/// An object of the library, or one counted reference to it, which is released on drop.
pub(crate) struct Owned<T> {
    pointer: NonNull<T>,
    free: unsafe extern "C" fn(*mut T),
}

/// One of the library's functions `d2i_*`.
type Decoder<T> = unsafe extern "C" fn(*mut *mut T, *mut *const u8, c_long) -> *mut T;

impl<T> Owned<T> {
    /// Returns `None` for a null pointer, which is how the library reports a failure.
    ///
    /// # Safety
    /// The caller must own `pointer`, and `free` must be the function that releases it.
    pub(crate) unsafe fn new(pointer: *mut T, free: unsafe extern "C" fn(*mut T)) -> Option<Self> {
        NonNull::new(pointer).map(|pointer| Self { pointer, free })
    }

    /// Decodes an object that fills all of `der`.
    ///
    /// # Safety
    /// `decode` and `free` must be the library's functions for `T`.
    pub(crate) unsafe fn decode(
        der: &[u8],
        decode: Decoder<T>,
        free: unsafe extern "C" fn(*mut T),
    ) -> Option<Self> {
        aws_lc_sys::init();
        let mut cursor = der.as_ptr();
        let length = c_long::try_from(der.len()).ok()?;
        // SAFETY: a decoder reads at most `length` bytes, copies what it keeps, and returns a new
        // object.
        let object = unsafe { Self::new(decode(ptr::null_mut(), &raw mut cursor, length), free) }?;
        (cursor == der.as_ptr_range().end).then_some(object)
    }

    pub(crate) fn as_ptr(&self) -> *mut T {
        self.pointer.as_ptr()
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // SAFETY: guaranteed by the caller of `new`.
        unsafe { (self.free)(self.as_ptr()) }
    }
}
