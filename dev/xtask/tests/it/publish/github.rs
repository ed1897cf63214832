//! As much of GitHub's API as `gh` needs for one release, on a Unix socket.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{
    Request, Response, StatusCode, body::Incoming, http::request::Parts, server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::{net::UnixListener, runtime::Runtime};

/// The host that `gh` calls without TLS.
pub const HOST: &str = "github.localhost";

pub struct GitHub {
    pub state: Arc<Mutex<State>>,
    _runtime: Runtime,
}

#[derive(Default)]
pub struct State {
    pub release: Option<Value>,
    pub assets: BTreeMap<String, Bytes>,
    pub refused_asset: Option<&'static str>,
}

impl GitHub {
    pub fn start(socket: &Path) -> Self {
        let runtime = Runtime::new().unwrap();
        let listener = runtime.block_on(async { UnixListener::bind(socket) }).unwrap();
        let state = Arc::new(Mutex::new(State::default()));
        let shared = state.clone();
        let service = service_fn(move |request| serve(shared.clone(), request));
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone()));
            }
        });
        Self { state, _runtime: runtime }
    }
}

async fn serve(state: Arc<Mutex<State>>, request: Request<Incoming>) -> hyper::Result<Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    let (status, answer) = match state.lock().unwrap().answer(&head, body) {
        Ok(answer) => (StatusCode::OK, answer),
        Err(status) => (status, json!({})),
    };
    let response = Response::builder().status(status).header("content-type", "application/json");
    Ok(response.body(answer.to_string().into()).unwrap())
}

impl State {
    fn answer(&mut self, head: &Parts, body: Bytes) -> Result<Value, StatusCode> {
        let sent: Value = serde_json::from_slice(&body).unwrap_or_default();
        match (head.method.as_str(), head.uri.path().trim_start_matches("/repos/owner/sextant")) {
            ("POST", "/graphql") if sent["query"].to_string().contains("RepositoryFindRef") => {
                return Ok(json!({"data": {"repository": {"ref": {"id": "tag"}}}}));
            }
            ("POST", "/graphql") => {
                return Ok(json!({"data": {"repository": {"release": {"databaseId": 1, "isDraft": true}}}}));
            }
            ("GET", "/releases") => return Ok(Value::from_iter(self.view())),
            ("GET", "/releases/1") => {}
            ("POST", "/releases") if self.release.is_none() => self.release = Some(sent),
            ("PATCH", "/releases/1") => {
                for (key, value) in sent.as_object().unwrap() {
                    self.release.as_mut().unwrap()[key] = value.clone();
                }
            }
            ("POST", "/assets") => {
                let name =
                    head.uri.query().unwrap().split('&').find_map(|pair| pair.strip_prefix("name=")).unwrap();
                if self.refused_asset == Some(name) || self.assets.contains_key(name) {
                    return Err(StatusCode::UNPROCESSABLE_ENTITY);
                }
                self.assets.insert(name.to_owned(), body);
                return Ok(json!({"name": name}));
            }
            ("DELETE", path) => drop(self.assets.remove(path.trim_start_matches("/assets/"))),
            _ => return Err(StatusCode::NOT_FOUND),
        }
        self.view().ok_or(StatusCode::NOT_FOUND)
    }

    fn view(&self) -> Option<Value> {
        let url = format!("http://api.{HOST}/assets");
        let mut release = self.release.clone()?;
        release["id"] = json!(1);
        release["upload_url"] = json!(url);
        release["assets"] =
            self.assets.keys().map(|name| json!({"name": name, "url": format!("{url}/{name}")})).collect();
        Some(release)
    }
}
