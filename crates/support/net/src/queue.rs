//! Bounded queues between threads ([`Queue`]), and a way to wake the thread that reads them
//! ([`Wakeup`]).

use mio::{Registry, Token};
use oxkeeper_base::unpoisoned;
use std::io;
use std::mem;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::Thread;

/// Wakes a thread if it sleeps. Waking a busy thread costs no system call.
///
/// The alignment keeps the flags of two threads out of the same cache line. It is 128 bytes because
/// x86 fetches 64-byte lines in pairs.
#[derive(Debug)]
#[repr(align(128))]
pub struct Wakeup {
    asleep: AtomicBool,
    sleeper: Sleeper,
}

/// Where the thread sleeps, which determines how to wake it.
#[derive(Debug)]
enum Sleeper {
    Poll(mio::Waker),
    Thread(Thread),
}

impl Wakeup {
    /// Creates a `Wakeup` for a thread that sleeps in the poll of this registry. Waking causes an
    /// event with this token. mio allows only one waker per poll.
    pub fn for_poll(registry: &Registry, token: Token) -> io::Result<Arc<Self>> {
        Ok(Self::new(Sleeper::Poll(mio::Waker::new(registry, token)?)))
    }

    /// Creates a `Wakeup` for a thread that sleeps in [`std::thread::park`].
    pub fn for_thread(thread: Thread) -> Arc<Self> {
        Self::new(Sleeper::Thread(thread))
    }

    fn new(sleeper: Sleeper) -> Arc<Self> {
        Arc::new(Self { asleep: AtomicBool::new(false), sleeper })
    }

    /// Wakes the thread if it sleeps or is about to. The caller must have put the work into the
    /// thread's queue before.
    #[inline]
    pub fn wake(&self) {
        // The swap writes to the cache line and so takes it away from other CPUs. The load before
        // it avoids that while the thread is busy.
        if self.asleep.load(Ordering::SeqCst) && self.asleep.swap(false, Ordering::SeqCst) {
            match &self.sleeper {
                Sleeper::Poll(waker) => {
                    // This fails only when the poll is gone, and then no thread sleeps in it.
                    let _ = waker.wake();
                }
                Sleeper::Thread(thread) => thread.unpark(),
            }
        }
    }

    /// Whether the thread sleeps or is about to. It may wake at any time.
    #[inline]
    pub fn is_asleep(&self) -> bool {
        self.asleep.load(Ordering::SeqCst)
    }

    /// Announces that the thread is about to sleep. `has_work` must check all of its queues under
    /// their locks, so that no item is missed. Returns false if there is work. Otherwise the thread
    /// sleeps, and calls [`Self::awake`] afterwards.
    #[must_use]
    pub fn prepare_to_sleep(&self, has_work: impl FnOnce() -> bool) -> bool {
        self.asleep.store(true, Ordering::SeqCst);
        let may_sleep = !has_work();
        if !may_sleep {
            self.awake();
        }
        may_sleep
    }

    /// Announces that the thread is awake.
    pub fn awake(&self) {
        self.asleep.store(false, Ordering::SeqCst);
    }
}

/// A bounded queue with many writers and one reader. Writers never block.
///
/// The alignment keeps two queues out of the same cache line. It is 128 bytes because x86 fetches
/// 64-byte lines in pairs.
#[derive(Debug)]
#[repr(align(128))]
pub struct Queue<T> {
    items: Mutex<Vec<T>>,
    bound: usize,
    wakeup: Arc<Wakeup>,
}

/// The queue is full. Contains the refused item.
#[derive(Debug, PartialEq, Eq)]
pub struct Full<T>(pub T);

impl<T> Queue<T> {
    /// Creates a queue for at most `bound` items. `wakeup` wakes the reader, and may be shared by
    /// several queues of that reader.
    pub fn new(bound: usize, wakeup: Arc<Wakeup>) -> Arc<Self> {
        Arc::new(Self { items: Mutex::new(Vec::new()), bound, wakeup })
    }

    /// Appends an item, and wakes the reader if it sleeps.
    pub fn push(&self, item: T) -> Result<(), Full<T>> {
        {
            let mut items = self.lock();
            if items.len() >= self.bound {
                return Err(Full(item));
            }
            items.push(item);
        }
        self.wakeup.wake();
        Ok(())
    }

    /// Appends all items under one lock, or none if there is no room for all. It does not wake the
    /// reader: the caller may hold a lock that the reader needs, and calls [`Self::wake`] after
    /// releasing it.
    pub fn push_all_without_wake(&self, batch: &mut Vec<T>) -> Result<(), Full<()>> {
        if batch.is_empty() {
            return Ok(());
        }

        let mut items = self.lock();
        if items.len() + batch.len() > self.bound {
            return Err(Full(()));
        }
        items.append(batch);
        Ok(())
    }

    /// Wakes the reader if it sleeps.
    pub fn wake(&self) {
        self.wakeup.wake();
    }

    /// Moves all items to `into`, which must be empty. The queue takes over the allocation of
    /// `into` for the next items, so that nothing is allocated.
    pub fn take(&self, into: &mut Vec<T>) {
        assert!(into.is_empty(), "what was taken before has been worked off");
        mem::swap(&mut *self.lock(), into);
    }

    /// Whether the queue has no items.
    pub fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    /// Returns the number of waiting items.
    pub fn len(&self) -> usize {
        self.lock().len()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<T>> {
        // No code that holds the lock panics, except for lack of memory.
        unpoisoned(self.items.lock())
    }
}
