//! Stacks middleware, so that a request pays only for the layers that apply to it.
//!
//! With `Router::layer`, each layer clones all those inside it for every request. For a small write, that costs more than storing it.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use axum::{
    extract::Request,
    response::{IntoResponse, Response},
};
use futures::{FutureExt, TryFutureExt, future::BoxFuture};
use tower::{Layer, Service};

type Reply = BoxFuture<'static, Result<Response, Infallible>>;

/// A route or its middleware. These are always ready, so a chain does not poll them.
pub(super) trait Link:
    Service<Request, Error = Infallible, Response: IntoResponse + 'static, Future: Send + 'static>
    + Clone
    + Send
    + Sync
    + 'static
{
}

impl<S> Link for S where
    S: Service<Request, Error = Infallible, Response: IntoResponse + 'static, Future: Send + 'static>
        + Clone
        + Send
        + Sync
        + 'static
{
}

/// A service with its layers, which all requests share.
#[derive(Clone)]
pub(super) struct Chain(Arc<dyn Fn(Request) -> Reply + Send + Sync>);

impl Chain {
    pub fn new(service: impl Link) -> Self {
        Self(Arc::new(move |request| {
            service.clone().call(request).map_ok(IntoResponse::into_response).boxed()
        }))
    }

    /// Wraps the chain in a layer.
    pub fn layer(self, layer: impl Layer<Self, Service: Link>) -> Self {
        Self::new(layer.layer(self))
    }

    /// Like [`Self::layer`], for the requests that satisfy `applies` when they reach the layer.
    pub fn layer_if(self, applies: fn(&Request) -> bool, layer: impl Layer<Self, Service: Link>) -> Self {
        let wrapped = self.clone().layer(layer);
        Self(Arc::new(move |request| if applies(&request) { wrapped.0(request) } else { self.0(request) }))
    }

    /// Changes each request before the chain gets it.
    pub fn after(self, change: fn(&mut Request)) -> Self {
        Self(Arc::new(move |mut request| {
            change(&mut request);
            self.0(request)
        }))
    }
}

impl Service<Request> for Chain {
    type Response = Response;
    type Error = Infallible;
    type Future = Reply;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Reply {
        self.0(request)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use axum::{
        Router,
        middleware::{Next, from_fn_with_state},
    };

    use super::*;

    struct Clones(Arc<AtomicUsize>);

    impl Clone for Clones {
        fn clone(&self) -> Self {
            self.0.fetch_add(1, Relaxed);
            Self(self.0.clone())
        }
    }

    #[tokio::test]
    async fn a_request_clones_only_the_layers_that_apply_and_not_once_for_each_outer_layer() {
        let clones = Arc::new(AtomicUsize::new(0));
        let layer =
            || from_fn_with_state(Clones(clones.clone()), |request: Request, next: Next| next.run(request));
        let wrap = |chain: Chain, _| {
            chain.layer(layer()).layer_if(|request| request.uri().path() == "/all", layer())
        };
        let mut chain = (0..10).fold(Chain::new(Router::<()>::new()), wrap);
        for (path, layers) in [("/", 10), ("/all", 20)] {
            clones.store(0, Relaxed);
            chain.call(Request::get(path).body(().into()).unwrap()).await.unwrap();
            assert_eq!(clones.load(Relaxed), 2 * layers);
        }
    }
}
