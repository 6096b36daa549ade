//! Credentials that can be replaced before their expiry, when a service has refused them.

use std::fmt;
use std::sync::Arc;

use ferric_bucket::Result;
use futures_util::future::BoxFuture;
use object_store::CredentialProvider;
use tokio::sync::Mutex;

/// It keeps a token until shortly before the token's expiry.
pub(crate) type Source<T> = Arc<dyn CredentialProvider<Credential = T>>;

/// The library's sources cannot be told to drop their token, so this replaces the source.
pub(crate) struct Renewable<T> {
    build: Box<dyn Fn() -> Result<Source<T>> + Send + Sync>,
    source: Mutex<Source<T>>,
}

impl<T: Send + Sync + 'static> Renewable<T> {
    pub(crate) fn new(
        build: impl Fn() -> Result<Source<T>> + Send + Sync + 'static,
    ) -> Result<Arc<Renewable<T>>> {
        let source = Mutex::new(build()?);
        Ok(Arc::new(Renewable { build: Box::new(build), source }))
    }

    /// Makes the next request ask for a new token.
    pub(crate) async fn discard(&self) {
        let mut current = self.source.lock().await;
        // It has succeeded before with the same settings.
        if let Ok(source) = (self.build)() {
            *current = source;
        }
    }
}

impl<T: Send + Sync + 'static> CredentialProvider for Renewable<T> {
    type Credential = T;

    fn get_credential<'own, 'future>(&'own self) -> BoxFuture<'future, object_store::Result<Arc<T>>>
    where
        'own: 'future,
    {
        Box::pin(async move {
            let source = self.source.lock().await.clone();
            source.get_credential().await
        })
    }
}

impl<T> fmt::Debug for Renewable<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Renewable")
    }
}
