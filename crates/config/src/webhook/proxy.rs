//! The proxy of a webhook: that of its section, or else that of the environment.

use super::{Keys, http_url};
use crate::section::ValueError;
use hyper_util::client::proxy::matcher::Matcher;
use reqwest::Url;
use std::net::IpAddr;

/// An HTTP proxy.
pub(super) struct Proxy {
    /// The address and the login, for the client.
    pub(super) setting: reqwest::Proxy,
    pub(super) is_https: bool,
}

/// None for a direct connection.
pub(super) fn read(keys: &Keys<'_>, receiver: Option<&Url>) -> Option<Proxy> {
    let chosen = keys.url(["proxy", "proxy_file"], |text| (text != "none").then(|| parse(text)).transpose());
    chosen.unwrap_or_else(|| {
        // The variable may be meant for other programs, so it must not keep the node from starting.
        let unusable = |_| {
            let reason = "the environment names no http or https proxy, so the node connects directly";
            keys.warned.add(keys.section.key("proxy"), reason, "set it to a proxy, or to \"none\"");
        };
        choose(&Matcher::from_env(), receiver?)?.map_err(unusable).ok()
    })
}

fn parse(text: &str) -> Result<Proxy, ValueError> {
    let url = if text.contains("://") { http_url(text) } else { http_url(&format!("http://{text}")) };
    let proxy = url.and_then(|url| {
        Some(Proxy { is_https: url.scheme() == "https", setting: reqwest::Proxy::all(url).ok()? })
    });
    let remedy = "write one such as \"http://proxy.example:3128\", or \"none\"";
    proxy.ok_or_else(|| ValueError::new("it is no http or https URL", remedy))
}

/// The proxy that the environment has for the receiver. A proxy cannot reach the loopback address of this node.
fn choose(environment: &Matcher, receiver: &Url) -> Option<Result<Proxy, ValueError>> {
    let host = receiver.host_str()?.trim_matches(['[', ']']);
    if host == "localhost"
        || host.ends_with(".localhost")
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    {
        return None;
    }
    let found = environment.intercept(&receiver.origin().ascii_serialization().parse().ok()?)?;
    Some(parse(&found.uri().to_string()).map(|proxy| match found.basic_auth() {
        Some(login) => Proxy { setting: proxy.setting.custom_http_auth(login.clone()), ..proxy },
        None => proxy,
    }))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_environment_chooses_by_scheme_and_spares_loopback_and_what_it_lists() {
        let environment = Matcher::builder()
            .https("secure.example:3128")
            .all("all.example:3128")
            .no(".Corp.example, 10.0.0.0/8,one.example,fd00::1,")
            .build_lossy();
        for (url, expected) in [
            ("https://chat.example", Some("secure.example")),
            ("http://chat.example", Some("all.example")),
            ("https://a.corp.example", None),
            ("https://notcorp.example", Some("secure.example")),
            ("http://10.1.2.3:9093", None),
            ("http://192.0.2.1", Some("all.example")),
            ("http://one.example:9093", None),
            ("http://[fd00::1]:9093", None),
            ("http://127.0.0.2", None),
            ("http://[::1]", None),
            ("http://localhost", None),
        ] {
            let found = choose(&environment, &url.parse().unwrap());
            let shown = found.map(|proxy| format!("{:?}", proxy.ok().unwrap().setting));
            assert_eq!(shown.is_some(), expected.is_some(), "{url}");
            assert!(shown.unwrap_or_default().contains(expected.unwrap_or_default()), "{url}");
        }
    }

    #[test]
    fn a_socks_proxy_of_the_environment_is_not_used() {
        let environment = Matcher::builder().all("socks5://proxy.example").build_lossy();
        assert!(choose(&environment, &"https://chat.example".parse().unwrap()).unwrap().is_err());
    }
}
