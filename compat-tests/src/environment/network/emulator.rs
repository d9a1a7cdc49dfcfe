//! Emulates links on a TUN device, since not every kernel has netem. Each packet that is routed to
//! the device comes back from it when `links` says so.

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tun_tap::{Iface, Mode};

use super::links::{Link, Links, Packet};

/// A packet with its time of arrival.
type InFlight = (Instant, Vec<u8>);

/// Its two threads exit when the device is deleted.
pub(super) struct Emulator {
    links: Arc<Mutex<Links>>,
}

impl Emulator {
    /// Creates the device in the caller's namespace.
    pub(super) fn start(device: &str, links: Links) -> io::Result<Emulator> {
        let input = Arc::new(Iface::without_packet_info(device, Mode::Tun)?);
        let output = Arc::clone(&input);
        let links = Arc::new(Mutex::new(links));
        let emulator = Emulator { links: Arc::clone(&links) };
        let (sender, receiver) = channel();
        std::thread::spawn(move || schedule(&input, &links, &sender));
        std::thread::spawn(move || deliver(&output, &receiver));
        Ok(emulator)
    }

    pub(super) fn update(&self, change: impl Fn(usize, usize, &mut Link)) {
        self.links.lock().expect("the emulator runs").update(change);
    }
}

fn schedule(device: &Iface, links: &Mutex<Links>, sender: &Sender<InFlight>) {
    let start = Instant::now();
    let mut buffer = vec![0; usize::from(u16::MAX)];
    while let Ok(length) = device.recv(&mut buffer) {
        let bytes = &buffer[..length];
        let Some(packet) = Packet::parse(bytes) else { continue };
        let arrival = links.lock().expect("no update panics").transmit(packet, start.elapsed());
        if let Some(arrival) = arrival {
            sender.send((start + arrival, bytes.to_vec())).expect("delivery outlasts the sender");
        }
    }
}

/// TCP's windows bound the queue.
fn deliver(device: &Iface, receiver: &Receiver<InFlight>) {
    let mut queue: BTreeMap<Instant, Vec<Vec<u8>>> = BTreeMap::new();
    loop {
        let now = Instant::now();
        while let Some(due) = queue.first_entry().filter(|entry| *entry.key() <= now) {
            for packet in due.remove() {
                // This fails while the network is being removed.
                let _ = device.send(&packet);
            }
        }
        let timeout = queue.keys().next().map_or(Duration::MAX, |next| *next - Instant::now());
        match receiver.recv_timeout(timeout) {
            Ok((arrival, packet)) => queue.entry(arrival).or_default().push(packet),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
