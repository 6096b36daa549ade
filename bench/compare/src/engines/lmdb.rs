//! LMDB: a transaction for each write, one for the reads of a call.

use heed::types::Bytes;
use heed::{CommitOrAbort, Database, Env, EnvFlags, EnvOpenOptions, WithTls};

use crate::Failure;
use crate::store::{Setup, Store};

/// Address space for the file: more than any workload needs.
const MAP_BYTES: usize = 64 << 30;

/// Maximum number of concurrent readers.
const MAX_READERS: u32 = 256;

/// An open LMDB environment.
pub struct Lmdb {
    env: Env<WithTls>,
    keys: Database<'static, Bytes, Bytes>,
}

impl Store for Lmdb {
    fn open(setup: &Setup<'_>) -> Result<Self, Failure> {
        let mut options = EnvOpenOptions::new();
        options.map_size(MAP_BYTES).max_readers(MAX_READERS);
        if !setup.synced {
            // SAFETY: the flag only gives up the guarantees for a machine crash, and no benchmark
            // directory outlives such a crash; within the process nothing changes.
            unsafe { options.flags(EnvFlags::NO_SYNC) };
        }
        // SAFETY: the directory is private to this run, so nothing else changes or truncates the
        // mapped file.
        let env = unsafe { options.open(setup.dir)? };
        let keys = env.create_databases_and_commit(env.write_txn()?, |opener, transaction| {
            opener.create_database(transaction, None).map(CommitOrAbort::<_, ()>::Commit)
        })?;
        Ok(Lmdb { env, keys: keys.unwrap_commit() })
    }

    fn put_all<'p>(
        &self,
        mut pairs: impl Iterator<Item = (&'p [u8], &'p [u8])> + Clone,
    ) -> Result<(), Failure> {
        pairs.try_for_each(|pair| self.load(std::iter::once(pair)))
    }

    fn load<'p>(
        &self,
        pairs: impl Iterator<Item = (&'p [u8], &'p [u8])> + Clone,
    ) -> Result<(), Failure> {
        let mut transaction = self.env.write_txn()?;
        for (key, value) in pairs {
            self.keys.put(&mut transaction, key, value)?;
        }
        Ok(transaction.commit()?)
    }

    fn get_all<K: AsRef<[u8]>>(
        &self,
        keys: &[K],
        mut visit: impl FnMut(usize, Option<&[u8]>),
    ) -> Result<(), Failure> {
        let transaction = self.env.read_txn()?;
        for (number, key) in keys.iter().enumerate() {
            visit(number, self.keys.get(&transaction, key.as_ref())?);
        }
        Ok(())
    }

    fn scan(&self, mut visit: impl FnMut(&[u8], &[u8])) -> Result<(), Failure> {
        let transaction = self.env.read_txn()?;
        for pair in self.keys.iter(&transaction)? {
            let (key, value) = pair?;
            visit(key, value);
        }
        Ok(())
    }

    fn settle(&self) -> Result<(), Failure> {
        Ok(self.env.force_sync()?)
    }

    fn close(self) -> Result<(), Failure> {
        self.env.prepare_for_closing().wait();
        Ok(())
    }
}
