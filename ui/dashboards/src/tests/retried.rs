//! Saves whose put is stored, but retried because its response was lost.

use std::fmt;

use futures::stream::BoxStream;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, memory::InMemory, path::Path,
};

use super::*;

#[derive(Debug, Default)]
struct Retrying(InMemory);

impl fmt::Display for Retrying {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("retrying")
    }
}

#[async_trait::async_trait]
impl ObjectStore for Retrying {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        if path.extension() == Some("jsonl") {
            tokio::task::yield_now().await;
            self.0.put_opts(path, payload.clone(), options.clone()).await?;
        }
        self.0.put_opts(path, payload, options).await
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.0.put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.0.get_opts(path, options).await
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.0.delete_stream(paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.0.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.0.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.0.copy_opts(from, to, options).await
    }
}

#[tokio::test]
async fn a_save_conflicts_with_others_but_not_with_itself() {
    let manifests = Manifests::new(Arc::new(Retrying::default()), METRICS, ManifestOptions::default());
    let (dashboards, tenant) = (Dashboards::new(Arc::new(manifests)), TenantId::anonymous().unrestricted());
    let save = |version: u64, overwrite: bool| {
        let body = json!({"dashboard": {"title": "A"}, "version": version, "overwrite": overwrite});
        dashboards.save(&tenant, upload(body))
    };
    assert_eq!(save(0, false).await.unwrap(), 1);
    assert_eq!(save(0, true).await.unwrap(), 2);
    let both = futures::future::join(save(2, false), save(2, false)).await;
    assert!(matches!(both, (Ok(3), Err(Error::Conflict { .. }))), "{both:?}");
}
