//! A proxy that holds back requests, so that a server freezes at an exact point of a command.

use oxkeeper_testkit::wait_until;
use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;

#[derive(Default)]
struct State {
    /// The opcode to stop at, and how many such requests may pass before.
    trigger: Option<(i32, usize)>,
    is_holding: bool,
    clients: Vec<TcpStream>,
    /// The number of requests so far, by opcode.
    counts: HashMap<i32, usize>,
}

#[derive(Clone)]
pub(super) struct Gate {
    pub address: SocketAddr,
    state: Arc<Mutex<State>>,
    released: Arc<Condvar>,
}

impl Gate {
    pub(super) fn start(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let gate = Self { address, state: Arc::default(), released: Arc::default() };
        let shared = gate.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let gate = shared.clone();
                thread::spawn(move || gate.forward(client, server));
            }
        });
        gate
    }

    fn forward(&self, mut client: TcpStream, server: SocketAddr) -> io::Result<()> {
        let mut server = TcpStream::connect(server)?;
        // Pipelined requests would otherwise wait for delayed acknowledgements.
        server.set_nodelay(true)?;
        client.set_nodelay(true)?;
        let (mut replies, mut receiver) = (server.try_clone()?, client.try_clone()?);
        thread::spawn(move || io::copy(&mut replies, &mut receiver));
        self.state.lock().unwrap().clients.push(client.try_clone()?);
        loop {
            let mut length = [0; 4];
            client.read_exact(&mut length)?;
            let mut body = vec![0; u32::from_be_bytes(length) as usize];
            client.read_exact(&mut body)?;
            let received = i32::from_be_bytes(body[4..8].try_into().unwrap());
            let mut state = self.state.lock().unwrap();
            *state.counts.entry(received).or_default() += 1;
            if let Some((opcode, passing)) = state.trigger
                && received == opcode
            {
                state.is_holding = passing == 0;
                state.trigger = passing.checked_sub(1).map(|passing| (opcode, passing));
            }
            drop(self.released.wait_while(state, |state| state.is_holding));
            server.write_all(&[&length[..], &body].concat())?;
        }
    }

    /// Lets `passing` requests with this opcode through, and holds everything from the next one on.
    pub(super) fn hold_after(&self, passing: usize, opcode: i32) {
        self.state.lock().unwrap().trigger = Some((opcode, passing));
    }

    /// Returns how many requests with this opcode have arrived.
    pub(super) fn count(&self, opcode: i32) -> usize {
        self.state.lock().unwrap().counts.get(&opcode).copied().unwrap_or(0)
    }

    pub(super) fn wait_until_holding(&self) {
        wait_until("a held request", || self.state.lock().unwrap().is_holding);
    }

    /// Waits until this many further requests are queued behind the held one.
    pub(super) fn wait_until_queued(&self, count: usize) {
        let client = self.state.lock().unwrap().clients.last().unwrap().try_clone().unwrap();
        let mut bytes = vec![0; 1 << 16];
        wait_until("the pipelined requests", || {
            let length = if count > 0 { client.peek(&mut bytes).unwrap() } else { 0 };
            let frames = std::iter::successors(Some(&bytes[..length]), |rest| {
                let (header, body) = rest.split_first_chunk()?;
                body.get(u32::from_be_bytes(*header) as usize..)
            });
            frames.skip(1).count() >= count
        });
    }

    /// Closes the connections, and holds the handshakes of new ones.
    pub(super) fn disconnect(&self) {
        let mut state = self.state.lock().unwrap();
        state.is_holding = true;
        for client in state.clients.drain(..) {
            let _ = client.shutdown(Shutdown::Both);
        }
    }

    pub(super) fn release(&self) {
        self.state.lock().unwrap().is_holding = false;
        self.released.notify_all();
    }
}
