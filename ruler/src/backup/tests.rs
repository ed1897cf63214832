//! Alerting states in memory that share a bucket.

use object_store::memory::InMemory;
use sextant_kv::testing::{connect, roll_back};

use super::*;

const CONFIG: &str = "a/alertmanager/config";
const GROUP: &str = "a/rules/group/mimir/1/1/";
const SILENCE: &str = "b*/alertmanager/s/1";

impl Backup {
    fn empty(bucket: Arc<dyn ObjectStore>, secrets: &[&str]) -> Self {
        Self {
            store: connect(&Arc::default()).0,
            bucket,
            keys: Keys::new(secrets),
            claim: None,
            saving: Mutex::default(),
        }
    }

    async fn saved() -> Self {
        let backup = Self::empty(Arc::new(InMemory::new()), &[]);
        for key in [CONFIG, GROUP, SILENCE, "a/alertmanager/a/1", "a/rules/group/file/1/1/"] {
            backup.write(key, Some("old")).await;
        }
        backup.sync(None).await.unwrap();
        backup
    }

    async fn write(&self, key: &str, value: Option<&str>) {
        let mut transaction = self.store.view().transaction();
        match value {
            Some(value) => transaction.put(key, value.to_owned()),
            None => transaction.delete(key),
        }
        self.store.commit(transaction).await.unwrap();
    }

    fn tenants_keys(&self) -> Vec<String> {
        self.store
            .view()
            .scan("")
            .map(|(key, _)| key.to_owned())
            .filter(|key| !key.starts_with('/'))
            .collect()
    }

    /// Saves, and returns what an empty state loads.
    async fn restored(&self, secrets: &[&str]) -> Vec<String> {
        self.sync(None).await.unwrap();
        let next = Self::empty(self.bucket.clone(), secrets);
        next.load_at_start().await;
        next.tenants_keys()
    }

    async fn versions(&self) -> Vec<Vec<u64>> {
        self.list().await.unwrap().into_values().collect()
    }
}

#[tokio::test]
async fn uploads_return_and_deleted_ones_do_not() {
    let backup = Backup::saved().await;
    assert_eq!(backup.restored(&[]).await, [CONFIG, GROUP, SILENCE]);
    assert_eq!((backup.versions().await, backup.is_outdated(0)), (vec![vec![1], vec![1]], false));
    backup.write(GROUP, None).await;
    assert!(backup.is_outdated(0));
    backup.store.clear("b*").await.unwrap();
    assert_eq!(backup.restored(&[]).await, [CONFIG]);
    assert_eq!(backup.versions().await, [vec![1, 2], vec![2]]);
    let moved = Backup { bucket: Arc::new(InMemory::new()), ..backup };
    assert_eq!(moved.restored(&[]).await, [CONFIG]);
}

#[tokio::test]
async fn changes_before_the_load_win_and_replace_nothing_else() {
    let next = Backup::empty(Backup::saved().await.bucket, &[]);
    // It is restored in a commit of its own.
    let large = "x".repeat(3 << 20);
    next.write(CONFIG, Some(&large)).await;
    next.store.clear("b*").await.unwrap();
    assert_eq!(next.restored(&[]).await, [CONFIG, GROUP]);
    assert_eq!(next.store.view().get(CONFIG).unwrap().len(), large.len());
}

#[tokio::test]
async fn an_unreadable_copy_is_named_and_kept_while_others_load() {
    let bucket = Backup::saved().await.bucket;
    let [own, other] = ["a", "b*"].map(|name| path(&TenantId::new(name).unwrap(), 1));
    let read = async |path| bucket.get(path).await.unwrap().bytes().await.unwrap();
    let good = read(&own).await;
    for bad in (0..good.len()).map(|end| good.slice(..end)).chain([read(&other).await]) {
        fuzz_backup(&bad);
        bucket.put(&own, bad.into()).await.unwrap();
        let next = Backup::empty(bucket.clone(), &[]);
        next.write(GROUP, Some("new")).await;
        assert!(next.sync(None).await.unwrap_err().to_string().starts_with(own.as_ref()));
        assert_eq!(next.tenants_keys(), [GROUP, SILENCE]);
        assert_eq!(next.versions().await, [[1], [1]]);
    }
}

#[tokio::test]
async fn a_new_key_replaces_every_version_and_cannot_be_left_out() {
    let mut backup = Backup::saved().await;
    for (secrets, version) in [(&["one"][..], 2), (&["two", "one"], 3)] {
        backup.keys = Keys::new(secrets);
        assert_eq!(
            [backup.restored(&secrets[..1]).await.len(), backup.restored(&secrets[1..]).await.len()],
            [3, 0]
        );
        assert_eq!(backup.versions().await, [[version]; 2]);
    }
    backup.keys = Keys::new(&[]);
    backup.write(CONFIG, Some("new")).await;
    assert!(matches!(backup.sync(None).await, Err(BackupError::UnknownKey(_))));
    let secret = "k".repeat(32);
    assert_eq!(
        Keys::parse(&format!("{secret} \r\n\r\n")).unwrap().current(),
        Keys::new(&[&secret]).current()
    );
    assert!(Keys::parse("\n").is_err() && Keys::parse("short").is_err());
}

#[tokio::test]
async fn concurrent_saves_leave_the_latest_state() {
    let first = Backup::saved().await;
    let second = Backup { store: first.store.clone(), ..Backup::empty(first.bucket.clone(), &[]) };
    let delete = async |backup: &Backup, key| {
        backup.write(key, None).await;
        backup.sync(None).await.unwrap();
    };
    tokio::join!(delete(&first, CONFIG), delete(&second, GROUP));
    assert_eq!(Backup::empty(first.bucket, &[]).restored(&[]).await, [SILENCE]);
}

/// Every history of a key: before the surviving replica's last entry, in the lost commits, and after the recovery.
#[tokio::test]
async fn a_state_that_is_rolled_back_gets_its_lost_uploads_from_the_bucket() {
    for case in 0..16 {
        let [old, lost, new, cleared] = [(1, "old"), (2, "lost"), (4, "new"), (8, "")]
            .map(|(bit, text)| (case & bit > 0).then_some(text));
        let machine = Arc::default();
        let backup = Backup { store: connect(&machine).0, ..Backup::empty(Arc::new(InMemory::new()), &[]) };
        backup.write(CONFIG, Some("kept")).await;
        backup.write(GROUP, old).await;
        backup.sync(None).await.unwrap();
        let survivor = machine.checkpoint();
        backup.write(GROUP, lost).await;
        backup.sync(None).await.unwrap();
        roll_back(&machine, survivor).unwrap();
        backup.store.sync().await.unwrap();
        if cleared.is_some() {
            backup.store.clear("a").await.unwrap();
        }
        if new.is_some() {
            backup.write(GROUP, new).await;
        }
        let expected = if cleared.is_some() { [None, new] } else { [Some("kept"), new.or(lost)] };
        for state in [&backup, &Backup::empty(backup.bucket.clone(), &[])] {
            state.load_at_start().await;
            let found = [CONFIG, GROUP].map(|key| state.store.view().get(key).cloned());
            assert_eq!(found, expected.map(|text| text.map(Bytes::from)), "case {case}");
        }
    }
}
