//! memberlist's transport, with its UDP packets counted: it has no place to plug a socket in. `tcp.rs` counts connections.
//! It also decides, message by message, whether `--peer-tls optional` gossips without encryption.

use std::{io, net::SocketAddr};

use kelda_admission::Keys;
use kelda_telemetry::Traffic;
use memberlist::{
    agnostic_lite::RuntimeLite,
    net::NetTransport,
    proto::{Payload, ProtoReader as _},
    tokio::{TokioRuntime, TokioSocketAddrResolver},
    transport::{self, PacketSubscriber, StreamSubscriber, packet_stream},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    encryption::{HEADER, drops_plain},
    peers::Id,
    tcp::{Stream, Tcp},
};

type Net = NetTransport<Id, TokioSocketAddrResolver, Tcp, TokioRuntime>;
type Instant = <TokioRuntime as RuntimeLite>::Instant;

/// See the module.
pub(super) struct Transport {
    net: Net,
    traffic: Traffic,
    keys: Keys,
    packets: PacketSubscriber<SocketAddr, Instant>,
    _counting: AbortOnDropHandle<()>,
}

impl transport::Transport for Transport {
    type Error = <Net as transport::Transport>::Error;
    type Id = Id;
    type Address = SocketAddr;
    type ResolvedAddress = SocketAddr;
    type Resolver = TokioSocketAddrResolver;
    type Connection = Stream;
    type Runtime = TokioRuntime;
    type Options = (<Net as transport::Transport>::Options, Traffic, Keys);

    async fn new((options, traffic, keys): Self::Options) -> Result<Self, Self::Error> {
        let net = Net::new(options).await?;
        // The queue is that of `net`.
        let (counted, packets) = packet_stream::<Self>(1);
        let (received, counter, filter) = (net.packet(), traffic.clone(), keys.clone());
        let counting = tokio::spawn(async move {
            while let Ok(packet) = received.recv().await {
                counter.received(packet.payload().len());
                if drops_plain(&filter) && !packet.payload().starts_with(&HEADER) {
                    continue;
                }
                if counted.send(packet).await.is_err() {
                    return;
                }
            }
        });
        Ok(Self {
            net,
            traffic,
            keys,
            packets,
            _counting: AbortOnDropHandle::new(counting),
        })
    }

    /// memberlist calls it before it reads a message from a connection.
    async fn read(
        &self,
        _: &SocketAddr,
        reader: &mut <Stream as transport::Connection>::Reader,
    ) -> Result<usize, Self::Error> {
        if drops_plain(&self.keys) {
            let mut header = [0; HEADER.len()];
            reader.peek_exact(&mut header).await?;
            if header != HEADER {
                return Err(io::Error::other("the other node has no cluster key").into());
            }
        }
        Ok(0)
    }

    async fn send_to(
        &self,
        to: &SocketAddr,
        packet: Payload,
    ) -> Result<(usize, Instant), Self::Error> {
        let sent = self.net.send_to(to, packet).await;
        sent.inspect(|(bytes, _)| self.traffic.sent(*bytes))
    }

    fn packet(&self) -> PacketSubscriber<SocketAddr, Instant> {
        self.packets.clone()
    }

    async fn resolve(&self, address: &SocketAddr) -> Result<SocketAddr, Self::Error> {
        self.net.resolve(address).await
    }

    fn local_id(&self) -> &Id {
        self.net.local_id()
    }

    fn local_address(&self) -> &SocketAddr {
        self.net.local_address()
    }

    fn advertise_address(&self) -> &SocketAddr {
        self.net.advertise_address()
    }

    fn max_packet_size(&self) -> usize {
        self.net.max_packet_size()
    }

    fn header_overhead(&self) -> usize {
        self.net.header_overhead()
    }

    fn blocked_address(&self, address: &SocketAddr) -> Result<(), Self::Error> {
        self.net.blocked_address(address)
    }

    async fn open(&self, to: &SocketAddr, deadline: Instant) -> Result<Stream, Self::Error> {
        self.net.open(to, deadline).await
    }

    fn stream(&self) -> StreamSubscriber<SocketAddr, Stream> {
        self.net.stream()
    }

    fn packet_reliable(&self) -> bool {
        self.net.packet_reliable()
    }

    /// memberlist does not encrypt for a transport that claims to be secure, but still decrypts.
    fn packet_secure(&self) -> bool {
        self.keys.has_keyless_member()
    }

    fn stream_secure(&self) -> bool {
        self.keys.has_keyless_member()
    }

    async fn shutdown(&self) -> Result<(), Self::Error> {
        self.net.shutdown().await
    }
}
