//! Closes the client connections whose certificates a changed CRL or trust store rejects.
//!
//! Path validation is slow, so it runs on the thread that polls the files, once for each distinct
//! certificate chain. The reactors only list and close their connections.

use crate::clients::reactor::SharedReactor;
use crate::clients::tasks::{ReactorTask, TaskQueues};
use log::warn;
use oxkeeper_server_runtime::tls::{self, Context};
use std::collections::HashSet;
use std::sync::{Arc, Weak};

/// Makes changes of the files apply to the connections of these reactors.
pub fn watch(reactors: Vec<Weak<SharedReactor>>, tasks: TaskQueues) {
    tls::set_client_check(Arc::new(move |context| {
        let reactors: Vec<_> = reactors.iter().filter_map(Weak::upgrade).collect();
        let chains = distinct_chains(&reactors);
        // A reactor's workers exit only when it is dropped, which must not wait for the validation.
        drop(reactors);
        close_untrusted(context, chains, &tasks);
    }));
}

/// Returns the certificate chains of the connected clients.
pub fn distinct_chains(reactors: &[Arc<SharedReactor>]) -> HashSet<Arc<[u8]>> {
    let mut distinct = HashSet::new();
    for reactor in reactors {
        // Hashing takes longer than listing, so it does not hold up the reactor.
        let chains = reactor.lock().peer_chains();
        distinct.extend(chains.into_iter().filter(|chain| !chain.is_empty()));
    }
    distinct
}

fn close_untrusted(context: &Context, mut chains: HashSet<Arc<[u8]>>, tasks: &TaskQueues) {
    let policy = context.client_policy();
    chains.retain(|chain| !policy.still_trusts(chain));
    if chains.is_empty() {
        return;
    }

    let chains = Arc::new(chains);
    for queue in tasks.iter() {
        let task = ReactorTask::CloseUntrusted { chains: chains.clone(), first_slot: 0 };
        if queue.push(task).is_err() {
            warn!(
                "Clients with revoked certificates stay connected: their I/O thread is \
                 overloaded. Reload the server to close them"
            );
        }
    }
}
