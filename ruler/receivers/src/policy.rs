//! The addresses that a tenant's configuration may reach. It does no I/O.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::LazyLock,
};

use ipnet::{IpNet, Ipv4Net};

/// From IANA's registries of special-purpose addresses, plus multicast and Azure's host agent. IPv6 outside `2000::/3` is not
/// global unicast.
const NOT_PUBLIC: &str = "0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 168.63.129.16/32 169.254.0.0/16 172.16.0.0/12 \
    192.0.0.0/24 192.0.2.0/24 192.88.99.0/24 192.168.0.0/16 198.18.0.0/15 198.51.100.0/24 203.0.113.0/24 224.0.0.0/3 \
    ::/3 4000::/2 8000::/1 2001::/23 2001:db8::/32 3fff::/20";

/// The addresses that tenants' configurations may reach. The default is public unicast addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressPolicy {
    allowed: Vec<IpNet>,
    blocked: Vec<IpNet>,
}

impl AddressPolicy {
    /// Each item is a CIDR or an address. Blocked networks take precedence. The error names the bad item.
    pub fn new(allowed: &[impl AsRef<str>], blocked: &[impl AsRef<str>]) -> Result<Self, String> {
        Ok(Self { allowed: networks(allowed)?, blocked: networks(blocked)? })
    }

    /// Checks a comma-separated list of networks, for `Key::checked_by`.
    pub fn check_networks(text: &str) -> Result<(), String> {
        networks(text.split(',')).map(drop)
    }

    /// An address that stands for another one is judged as that one, unless it is blocked itself.
    pub fn permits(&self, address: IpAddr) -> bool {
        static SPECIAL: LazyLock<Vec<IpNet>> =
            LazyLock::new(|| networks(NOT_PUBLIC.split(' ')).expect("valid networks"));
        let within =
            |networks: &[IpNet], address: IpAddr| networks.iter().any(|network| network.contains(&address));
        let (address, target) = (address.to_canonical(), target(address));
        !within(&self.blocked, address)
            && !within(&self.blocked, target)
            && (within(&self.allowed, target) || !within(&SPECIAL, target))
    }
}

/// Where a connection to the address ends.
fn target(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        IpAddr::V6(v6) => match v6.segments() {
            // NAT64 and 6to4.
            [0x64, 0xff9b, 0, 0, 0, 0, high, low] | [0x2002, high, low, ..] => {
                target(Ipv4Addr::from_bits((u32::from(high) << 16) | u32::from(low)).into())
            }
            _ => v6.into(),
        },
        v4 => v4,
    }
}

fn networks(items: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Vec<IpNet>, String> {
    let network = |text: &str| {
        let parsed = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        let network =
            parsed.map_err(|_| format!("{text:?} is neither a network such as 10.0.0.0/8 nor an address"))?;
        Ok(match (network.addr().to_canonical(), network.prefix_len().checked_sub(96)) {
            (IpAddr::V4(mapped), Some(length)) => Ipv4Net::new(mapped, length).map_or(network, IpNet::V4),
            _ => network,
        })
    };
    items
        .into_iter()
        .filter(|item| !item.as_ref().trim().is_empty())
        .map(|item| network(item.as_ref().trim()))
        .collect()
}
