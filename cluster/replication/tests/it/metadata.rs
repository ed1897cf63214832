//! The metadata group: command semantics and durability.

use std::path::Path;

use sextant_replication::{
    ClusterId, NodeId, Wal,
    metadata::{
        Command, CommandError, INGESTER, MemberInfo, MemberState, MetadataError, MetadataGroup,
        MetadataOptions, VALUE_BYTES_MAX,
    },
};

use crate::support::{NODE, options};

async fn open(dir: &Path) -> (Wal, MetadataGroup) {
    let store = Wal::open(sextant_replication::StoreOptions { segment_bytes: 8 << 20, ..options(dir) });
    let store = store.unwrap();
    let metadata = MetadataGroup::open(&store, NODE, MetadataOptions::default()).await.unwrap();
    (store, metadata)
}

async fn close(store: Wal, metadata: MetadataGroup) {
    metadata.group().shutdown().await;
    store.close().unwrap();
}

fn put(key: &str, expected: Option<u64>, value: Option<&str>) -> Command {
    let value = value.map(ToOwned::to_owned);
    Command::Put { namespace: "limits".to_owned(), key: key.to_owned(), expected, value }
}

fn info(node: u64) -> MemberInfo {
    MemberInfo {
        name: format!("ingester-{node}"),
        address: format!("10.0.0.{node}:9010"),
        role: INGESTER.to_owned(),
        ..MemberInfo::default()
    }
}

fn init(shards: u32, replication: u32) -> Command {
    Command::Init { cluster: ClusterId(9), shards, replication }
}

fn refusal(result: Result<u64, MetadataError>) -> CommandError {
    match result {
        Err(MetadataError::Refused(error)) => error,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_compare_and_swap_and_survive() {
    let dir = tempfile::tempdir().unwrap();
    let (store, metadata) = open(dir.path()).await;
    let mut watch = metadata.watch();
    let early = Command::SetReplication { replication: 2 };
    assert_eq!(refusal(metadata.propose(&early).await), CommandError::NotMade);
    let made = metadata.propose(&init(4, 3)).await.unwrap();
    // Every node repeats the command at startup.
    assert_eq!(metadata.propose(&init(4, 1)).await, Ok(made));
    assert_eq!(metadata.state().cluster.unwrap().replication, 3);
    let other = refusal(metadata.propose(&init(5, 3)).await);
    assert_eq!(other, CommandError::AlreadyMade { id: ClusterId(9), shards: 4 });
    watch.changed().await.unwrap();
    assert_eq!(watch.borrow_and_update().shards.len(), 4);

    let first = metadata.propose(&put("a", Some(0), Some("1"))).await.unwrap();
    assert_eq!(
        refusal(metadata.propose(&put("a", Some(0), Some("2"))).await),
        CommandError::Conflict { found: first }
    );
    let second = metadata.propose(&put("a", Some(first), Some("2"))).await.unwrap();
    assert!(second > first);
    let large = "x".repeat(VALUE_BYTES_MAX + 1);
    assert!(matches!(
        refusal(metadata.propose(&put("b", None, Some(&large))).await),
        CommandError::TooLarge { .. }
    ));
    let mut stored = 0;
    let full = loop {
        let value = &large[1..];
        match metadata.propose(&put(&format!("large-{stored}"), None, Some(value))).await {
            Ok(_) => stored += 1,
            full => break refusal(full),
        }
    };
    assert!(matches!(full, CommandError::TooLarge { .. }) && stored == 15, "{stored}: {full}");
    for n in 0..stored {
        metadata.propose(&put(&format!("large-{n}"), None, None)).await.unwrap();
    }
    assert_eq!(metadata.state().values_bytes, 2);

    metadata.propose(&Command::Register { node: NodeId(1), info: info(1) }).await.unwrap();
    let same_name = Command::Register { node: NodeId(2), info: info(1) };
    assert!(matches!(refusal(metadata.propose(&same_name).await), CommandError::Invalid(_)));
    let unknown = Command::SetMemberState { node: NodeId(7), state: MemberState::Active };
    assert_eq!(refusal(metadata.propose(&unknown).await), CommandError::NotFound);

    // A checkpoint holds the whole state, and later commands are in the WAL.
    metadata.checkpoint().await.unwrap();
    metadata.checkpoint().await.unwrap();
    metadata.propose(&put("after", None, Some("3"))).await.unwrap();
    let state = metadata.read().await.unwrap();
    close(store, metadata).await;
    let (store, metadata) = open(dir.path()).await;
    assert_eq!(*metadata.state(), *state);
    assert_eq!(&*metadata.state().value("limits", "a").unwrap().text, "2");
    close(store, metadata).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_has_one_holder_and_a_token_that_grows() {
    let dir = tempfile::tempdir().unwrap();
    let (store, metadata) = open(dir.path()).await;
    let claim = |holder: &str, now_ms| Command::Claim {
        name: "compaction/t1/0".to_owned(),
        holder: holder.to_owned(),
        ttl_ms: 1000,
        now_ms,
    };
    let first = metadata.propose(&claim("a", 10_000)).await.unwrap();
    let held = CommandError::Held { holder: "a".to_owned(), expires_ms: 11_000 };
    assert_eq!(refusal(metadata.propose(&claim("b", 10_500)).await), held);
    // Renewing keeps the token.
    assert_eq!(metadata.propose(&claim("a", 10_900)).await, Ok(first));
    // A clock that steps back neither shortens nor extends a lease.
    let still = CommandError::Held { holder: "a".to_owned(), expires_ms: 11_900 };
    assert_eq!(refusal(metadata.propose(&claim("b", 5)).await), still);
    let second = metadata.propose(&claim("b", 11_900)).await.unwrap();
    assert!(second > first);
    let release =
        |holder: &str| Command::Release { name: "compaction/t1/0".to_owned(), holder: holder.to_owned() };
    metadata.propose(&release("a")).await.unwrap();
    assert_eq!(metadata.state().leases.len(), 1, "only the holder gives it back");
    metadata.propose(&release("b")).await.unwrap();
    assert!(metadata.state().leases.is_empty());
    close(store, metadata).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_of_a_newer_program_stops_this_member_instead_of_parting_it_from_the_others() {
    let dir = tempfile::tempdir().unwrap();
    let (store, metadata) = open(dir.path()).await;
    metadata.propose(&init(1, 1)).await.unwrap();
    metadata.checkpoint().await.unwrap();
    let newer = r#"{"version":2,"command":{"merge_shards":{}}}"#;
    let unsupported = Err(CommandError::Unsupported(2));
    assert_eq!(metadata.group().propose_alone(newer.into()).await.unwrap(), unsupported);
    let before = metadata.state();
    assert_eq!(refusal(metadata.propose(&put("a", None, Some("1"))).await), CommandError::Unsupported(2));
    assert_eq!(metadata.state(), before);
    metadata.checkpoint().await.unwrap();
    close(store, metadata).await;
    // Its WAL keeps the command until it is upgraded.
    let (store, metadata) = open(dir.path()).await;
    assert_eq!(metadata.group().state_machine().stopped_at(), Some(2));
    assert_eq!(metadata.state(), before);
    let invalid = metadata.group().propose_alone("not json".into()).await.unwrap();
    assert!(invalid.is_err());
    close(store, metadata).await;
}
