//! Validates a job's `*_sd_configs`.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use hickory_resolver::proto::rr::RecordType;
use http::Uri;
use sextant_agent_source::Selector;
use sextant_client_config::{Authorization, HttpOptions, TlsConfig};
use sextant_schema::{Section, parse_url};

use super::{load::Location, values::duration_or};
use crate::{
    discovery::{
        Discovery, DnsSd, FileSd, HttpSd,
        kubernetes::{ApiServer, Connection, Kind, KubernetesSd},
    },
    error::ConfigError,
};

fn refresh(sd: &Section, default_seconds: u64) -> Duration {
    duration_or(sd, "refresh_interval", Duration::from_secs(default_seconds))
}

impl Location<'_> {
    pub(super) fn discoveries(&self, job: &Section) -> Result<Vec<Discovery>, ConfigError> {
        let clusters = self.items("kubernetes_sd_configs", job.sections("kubernetes_sd_configs"));
        let files = self.items("file_sd_configs", job.sections("file_sd_configs"));
        let names = self.items("dns_sd_configs", job.sections("dns_sd_configs"));
        let urls = self.items("http_sd_configs", job.sections("http_sd_configs"));
        (clusters.map(|(at, sd)| at.kubernetes(sd).map(|sd| Discovery::Kubernetes(Box::new(sd)))))
            .chain(files.map(|(at, sd)| at.files(sd).map(Discovery::File)))
            .chain(names.map(|(at, sd)| at.dns(sd).map(Discovery::Dns)))
            .chain(urls.map(|(at, sd)| at.http(sd).map(|sd| Discovery::Http(Box::new(sd)))))
            .collect()
    }

    fn http(&self, sd: &Section) -> Result<HttpSd, ConfigError> {
        let mut url = parse_url(sd.text("url")).map_err(|reason| self.child("url").invalid(reason))?;
        let in_url = Authorization::take_from(&mut url);
        let (authorization, tls, server_name) = self.client(sd)?;
        let options = HttpOptions::of(sd, |path| self.resolve(path));
        Ok(HttpSd {
            label: if in_url.is_some() { url.as_str() } else { sd.text("url") }.to_owned(),
            url,
            authorization: in_url.or(authorization),
            tls,
            server_name: server_name.unwrap_or_default(),
            options: options.map_err(|e| self.child(&e.path).invalid(e.reason))?,
            follows_redirects: sd.flag("follow_redirects"),
            refresh: refresh(sd, 60),
        })
    }

    fn files(&self, sd: &Section) -> Result<FileSd, ConfigError> {
        if !sd.has("files") {
            return Err(self.invalid("files must have at least one path"));
        }
        let directory = self.file.and_then(Path::parent).unwrap_or(Path::new(""));
        let pattern = |(at, text): (Self, &str)| {
            let path = Path::new(text);
            let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
            if !["json", "yml", "yaml"].iter().any(|known| extension == *known) {
                return Err(at.invalid(format!("{text:?} does not end in .json, .yml or .yaml")));
            }
            if path.parent().is_some_and(|parent| parent.to_string_lossy().contains('*')) {
                return Err(at.invalid(format!("{text:?} has a wildcard before its last part")));
            }
            Ok(directory.join(path).components().collect::<PathBuf>())
        };
        let patterns = self.items("files", sd.texts("files")).map(pattern).collect::<Result<_, _>>()?;
        Ok(FileSd { patterns, refresh: refresh(sd, 300) })
    }

    fn dns(&self, sd: &Section) -> Result<DnsSd, ConfigError> {
        let record_type = match sd.text("type").to_uppercase().as_str() {
            "" | "SRV" => RecordType::SRV,
            "A" => RecordType::A,
            "AAAA" => RecordType::AAAA,
            "MX" => RecordType::MX,
            "NS" => RecordType::NS,
            other => {
                return Err(self.child("type").invalid(format!("{other:?} is not SRV, A, AAAA, MX or NS")));
            }
        };
        if !sd.has("names") {
            return Err(self.invalid("names must have at least one name"));
        }
        let port = u16::try_from(sd.integer("port"))
            .map_err(|_| self.child("port").invalid("expected at most 65535"))?;
        if record_type != RecordType::SRV && port == 0 {
            return Err(self.invalid(format!("a port is required for {record_type} records")));
        }
        Ok(DnsSd {
            names: sd.texts("names").map(str::to_owned).collect(),
            record_type,
            port,
            refresh: refresh(sd, 30),
        })
    }

    fn role(&self, name: &str, allowed: &[Kind]) -> Result<Kind, ConfigError> {
        allowed.iter().copied().find(|kind| kind.role() == name).ok_or_else(|| {
            let names: Vec<_> = allowed.iter().map(|kind| kind.role()).collect();
            self.child("role").invalid(format!("{name:?} is not one of {}", names.join(", ")))
        })
    }

    fn kubernetes(&self, sd: &Section) -> Result<KubernetesSd, ConfigError> {
        let role = self.role(sd.text("role"), &Kind::ROLES)?;
        let (namespaces, attach) = (sd.nested("namespaces"), sd.nested("attach_metadata"));
        let mut selectable = vec![role];
        if matches!(role, Kind::Endpoints | Kind::EndpointSlice) {
            selectable.extend([Kind::Pod, Kind::Service]);
        }
        if attach.flag("node") && selectable.contains(&Kind::Pod) {
            selectable.push(Kind::Node);
        }
        let mut selectors = Vec::new();
        for (at, given) in self.items("selectors", sd.sections("selectors")) {
            let kind = at.role(given.text("role"), &selectable)?;
            if selectors.iter().any(|(other, _)| *other == kind) {
                return Err(at.invalid(format!("duplicated selector role {:?}", given.text("role"))));
            }
            let (labels, fields) = (given.text("label").to_owned(), given.text("field").to_owned());
            selectors.push((kind, Selector { labels, fields, ..Selector::default() }));
        }
        let connection = self.connection(sd)?;
        if namespaces.flag("own_namespace") && connection != Connection::Own {
            return Err(self.invalid("own_namespace cannot be used with api_server or kubeconfig_file"));
        }
        Ok(KubernetesSd {
            connection,
            namespaces: namespaces.texts("names").map(str::to_owned).collect(),
            own_namespace: namespaces.flag("own_namespace"),
            selectors,
            attach_node: attach.flag("node"),
            attach_namespace: attach.flag("namespace"),
            ..KubernetesSd::new(role)
        })
    }

    fn connection(&self, sd: &Section) -> Result<Connection, ConfigError> {
        let url = |key, text: &str| {
            // As in Kubernetes' own clients, an address without a scheme means HTTPS only if TLS is configured.
            let has_tls =
                sd.nested("tls_config").entries().any(|(.., value)| value.is_set()) && key == "api_server";
            let scheme =
                if text.contains("://") { "" } else { ["http://", "https://"][usize::from(has_tls)] };
            format!("{scheme}{text}").parse::<Uri>().map_err(|e| self.child(key).invalid(e.to_string()))
        };
        let (authorization, tls, server_name) = self.client(sd)?;
        let proxy = sd.non_empty("proxy_url").map(|text| url("proxy_url", text)).transpose()?;
        let has_settings = authorization.is_some()
            || tls != TlsConfig::default()
            || server_name.is_some()
            || proxy.is_some();
        match (sd.text("api_server"), sd.text("kubeconfig_file")) {
            ("", _) if has_settings => Err(self.invalid("HTTP settings require api_server")),
            ("", "") => Ok(Connection::Own),
            ("", path) => Ok(Connection::Kubeconfig(self.resolve(Path::new(path)))),
            (server, "") => {
                let url = url("api_server", server)?;
                Ok(Connection::Server(Box::new(ApiServer { url, authorization, tls, server_name, proxy })))
            }
            _ => Err(self.invalid("at most one of api_server and kubeconfig_file may be set")),
        }
    }
}
