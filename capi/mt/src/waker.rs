//! Lets the I/O thread sleep in `poll` on its socket, and lets other threads wake it by an eventfd.

use oxkeeper_capi::connection::WRITE;
use std::ffi::c_int;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

/// Wakes the I/O thread from `poll`.
pub(crate) struct Waker(OwnedFd);

impl Waker {
    pub(crate) fn new() -> io::Result<Self> {
        // SAFETY: no pointers; the descriptor is owned from here on.
        unsafe {
            let waker = libc::eventfd(0, libc::EFD_NONBLOCK | libc::EFD_CLOEXEC);
            if waker < 0 {
                Err(io::Error::last_os_error())
            } else {
                Ok(Self(OwnedFd::from_raw_fd(waker)))
            }
        }
    }

    pub(crate) fn wake(&self) {
        let one = 1_u64;
        // The raw system call is used because `write` is a pthread cancellation point. If the
        // caller were cancelled there, the wake-up would be lost.
        // SAFETY: eight bytes, as an eventfd requires. The write only fails if the eventfd is
        // already readable.
        unsafe { libc::syscall(libc::SYS_write, self.0.as_raw_fd(), &raw const one, 8_usize) };
    }

    fn reset(&self) {
        let mut count = 0_u64;
        // SAFETY: eight bytes.
        unsafe { libc::read(self.0.as_raw_fd(), (&raw mut count).cast(), 8) };
    }
}

/// The readiness of the socket.
#[derive(Default)]
pub(crate) struct Ready {
    pub can_read: bool,
    pub can_write: bool,
}

/// Waits until the socket is ready, the waker is used or the time is over.
pub(crate) fn wait(waker: &Waker, socket: c_int, events: c_int, wait_ms: u64) -> Ready {
    let mut descriptors = [
        libc::pollfd { fd: waker.0.as_raw_fd(), events: libc::POLLIN, revents: 0 },
        libc::pollfd {
            fd: socket,
            events: libc::POLLIN | if events & WRITE != 0 { libc::POLLOUT } else { 0 },
            revents: 0,
        },
    ];

    // SAFETY: two valid structures; a descriptor of -1 is ignored. An error only ends the wait
    // early.
    unsafe {
        libc::poll(descriptors.as_mut_ptr(), 2, c_int::try_from(wait_ms).unwrap_or(c_int::MAX))
    };

    let [waker_poll, socket_poll] = descriptors;
    if waker_poll.revents != 0 {
        waker.reset();
    }

    let failed = libc::POLLERR | libc::POLLHUP;
    Ready {
        can_read: socket_poll.revents & (libc::POLLIN | failed) != 0,
        can_write: socket_poll.revents & (libc::POLLOUT | failed) != 0,
    }
}
