//! Mutexes and condition variables of pthreads. Those of the standard library use futexes, which
//! the race detector of an application cannot see.

use std::cell::UnsafeCell;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicUsize, Ordering, compiler_fence};

thread_local! {
    /// The number of this thread's [`Claim`]s. It is atomic because signal handlers read it.
    static CLAIMS: AtomicUsize = const { AtomicUsize::new(0) };
}

/// Returns whether this thread holds or is waiting for a lock.
///
/// Callbacks run without a lock. So if this is true on entry to the library, the caller is a signal
/// handler that has interrupted another call of the library.
pub fn is_any_held() -> bool {
    CLAIMS.with(|claims| claims.load(Ordering::Relaxed) != 0)
}

/// A guard that counts one lock in `CLAIMS`, from before the lock is taken until after it is
/// released.
struct Claim;

impl Claim {
    #[inline]
    fn new() -> Self {
        Self::count(1);
        Self
    }

    /// Adds `change` to this thread's count. A separate load and store suffice: only a signal
    /// handler can run between them, and it leaves the count as it found it.
    #[inline]
    fn count(change: isize) {
        compiler_fence(Ordering::SeqCst);
        CLAIMS.with(|claims| {
            let count = claims.load(Ordering::Relaxed).wrapping_add_signed(change);
            claims.store(count, Ordering::Relaxed);
        });
        compiler_fence(Ordering::SeqCst);
    }
}

impl Drop for Claim {
    #[inline]
    fn drop(&mut self) {
        Self::count(-1);
    }
}

/// Like [`std::sync::Mutex`]. The pthread mutex is boxed because it must not move.
pub struct Mutex<T> {
    lock: Box<UnsafeCell<libc::pthread_mutex_t>>,
    value: UnsafeCell<T>,
}

// SAFETY: the value is reached by one thread at a time.
unsafe impl<T: Send> Send for Mutex<T> {}
// SAFETY: as above.
unsafe impl<T: Send> Sync for Mutex<T> {}

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub fn new(value: T) -> Self {
        Self {
            lock: Box::new(UnsafeCell::new(libc::PTHREAD_MUTEX_INITIALIZER)),
            value: UnsafeCell::new(value),
        }
    }

    /// Waits for the lock.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.lock_with(Some(Claim::new()))
    }

    /// Waits for a lock under which callbacks run, and which [`is_any_held`] therefore ignores.
    pub(crate) fn lock_for_callbacks(&self) -> MutexGuard<'_, T> {
        self.lock_with(None)
    }

    fn lock_with(&self, claim: Option<Claim>) -> MutexGuard<'_, T> {
        // SAFETY: an initialised lock that does not move.
        unsafe { libc::pthread_mutex_lock(self.lock.get()) };
        MutexGuard { mutex: self, _claim: claim, _not_send: PhantomData }
    }

    /// Takes the lock if it is free.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        let claim = Some(Claim::new());
        // SAFETY: as above.
        (unsafe { libc::pthread_mutex_trylock(self.lock.get()) } == 0).then(|| MutexGuard {
            mutex: self,
            _claim: claim,
            _not_send: PhantomData,
        })
    }
}

impl<T: Default> Default for Mutex<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

/// Like [`std::sync::MutexGuard`]. It is neither `Send` nor `Sync`: only the locking thread may
/// unlock a pthread mutex, and `T` need not be `Sync`.
pub struct MutexGuard<'a, T> {
    mutex: &'a Mutex<T>,
    _claim: Option<Claim>,
    _not_send: PhantomData<*const ()>,
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: the lock is held.
        unsafe { &*self.mutex.value.get() }
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: the lock is held.
        unsafe { &mut *self.mutex.value.get() }
    }
}

impl<T> Drop for MutexGuard<'_, T> {
    fn drop(&mut self) {
        // SAFETY: the lock is held, by this thread.
        unsafe { libc::pthread_mutex_unlock(self.mutex.lock.get()) };
    }
}

/// Like [`std::sync::Condvar`].
pub struct Condvar(Box<UnsafeCell<libc::pthread_cond_t>>);

// SAFETY: pthreads' conditions are for many threads.
unsafe impl Send for Condvar {}
// SAFETY: as above.
unsafe impl Sync for Condvar {}

impl Default for Condvar {
    fn default() -> Self {
        Self(Box::new(UnsafeCell::new(libc::PTHREAD_COND_INITIALIZER)))
    }
}

impl Condvar {
    /// Releases the lock until a notification or a spurious wake-up.
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        // SAFETY: the lock is held now and when this returns.
        unsafe { libc::pthread_cond_wait(self.0.get(), guard.mutex.lock.get()) };
    }

    /// Wakes a waiting thread.
    pub fn notify_one(&self) {
        // SAFETY: an initialised condition that does not move.
        unsafe { libc::pthread_cond_signal(self.0.get()) };
    }
}
