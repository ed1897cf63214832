//! Transactions that share a commit, against a map that applies them one by one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering::SeqCst},
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_kv::{KvError, Machine, Store, Transaction, testing::connect};
use tokio::task::JoinHandle;

fn begin(store: &Store, key: &str) -> Transaction {
    let mut transaction = store.view().transaction();
    transaction.allow_batching();
    transaction.put(key, "");
    transaction
}

fn start(store: &Store, transaction: Transaction) -> JoinHandle<Result<(), KvError>> {
    let store = store.clone();
    tokio::spawn(async move { store.commit(transaction).await })
}

#[tokio::test]
async fn tenants_share_one_commit_but_not_their_refusals() {
    let machine = Arc::<Machine>::default();
    let store = connect(&machine).0;
    let begin_all =
        |name: &str| Vec::from_iter((0..100).map(|tenant| begin(&store, &format!("{tenant}/{name}"))));
    let mut tasks = Vec::from_iter(begin_all("a").into_iter().map(|one| start(&store, one)));
    tokio::task::yield_now().await;
    tasks.remove(0).abort();
    for task in tasks {
        task.await.unwrap().unwrap();
    }
    assert!(machine.checkpoint().applied.len() <= 3);

    // The copy shows neither that a tenant is deleted, nor that a key is taken.
    let mut transactions = begin_all("b");
    transactions[1].during(&store.view().incarnation("1"));
    transactions[3].limit_scope(1);
    let other = connect(&machine).0;
    other.clear("1").await.unwrap();
    other.commit(begin(&other, "2/b")).await.unwrap();
    let tasks = Vec::from_iter(transactions.into_iter().map(|one| start(&store, one)));
    for (tenant, task) in tasks.into_iter().enumerate() {
        match (tenant, task.await.unwrap()) {
            (1, Err(KvError::Fenced)) | (2, Err(KvError::Conflict)) | (3, Err(KvError::Limit(_))) => {}
            (0 | 4.., Ok(())) => assert!(store.view().get(&format!("{tenant}/b")).is_some()),
            unexpected => panic!("{unexpected:?}"),
        }
    }
}

#[tokio::test]
async fn a_lost_reply_is_unknown_to_every_member() {
    let (store, link) = connect(&Arc::default());
    link.loses_replies.store(true, SeqCst);
    for task in ["a/k", "b/k"].map(|key| start(&store, begin(&store, key))) {
        assert!(matches!(task.await.unwrap(), Err(KvError::Unavailable(_))));
    }
}

/// Each update stores its number, and the numbers that it saw in two keys. So the stored order of the updates can be replayed.
#[tokio::test]
async fn concurrent_updates_are_serializable() {
    const UPDATES: u8 = 30;
    for seed in 0..100 {
        let (machine, mut random) = (Arc::<Machine>::default(), StdRng::seed_from_u64(seed));
        let stores = [connect(&machine).0, connect(&machine).0];
        let mut tasks = Vec::new();
        for number in 1..=UPDATES {
            let store = stores[usize::from(random.random_bool(0.2))].clone();
            let keys = [(); 2].map(|()| format!("{}/k", random.random_range(0..12)));
            tasks.push(tokio::spawn(async move {
                let update = store.update(|table, transaction| {
                    let seen = keys.each_ref().map(|key| table.get(key).map_or(0, |value| value[0]));
                    transaction.allow_batching();
                    transaction.depend_on(&keys[0]);
                    transaction.put(&keys[1], vec![number]);
                    transaction.put(format!("log/{number}"), seen.to_vec());
                    Ok::<_, KvError>(())
                });
                update.await.unwrap();
                (number, keys)
            }));
            if random.random_bool(0.2) {
                tokio::task::yield_now().await;
            }
        }
        let mut updates = BTreeSet::new();
        for task in tasks {
            let (number, keys) = task.await.unwrap();
            stores[0].sync().await.unwrap();
            updates.insert((stores[0].view().revision_of(&format!("log/{number}")).unwrap(), number, keys));
        }
        let (table, mut model) = (stores[0].view(), BTreeMap::new());
        for (_, number, keys) in updates {
            let expected = keys.each_ref().map(|key| model.get(key).copied().unwrap_or(0));
            assert_eq!(table.get(&format!("log/{number}")).unwrap()[..], expected, "seed {seed}");
            model.insert(keys[1].clone(), number);
        }
        assert!(model.iter().all(|(key, number)| table.get(key).unwrap()[0] == *number), "seed {seed}");
    }
}
