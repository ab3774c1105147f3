// Starts the image with the unmodified Testcontainers Kafka module and tests it with rskafka.
use std::{collections::BTreeMap, env, time::Instant};

use chrono::{TimeZone, Utc};
use rskafka::{
    client::{partition::{Compression, UnknownTopicHandling}, ClientBuilder},
    record::Record,
};
use testcontainers_modules::{
    kafka::apache,
    testcontainers::{core::Mount, runners::AsyncRunner, ImageExt},
};

type Failure = Box<dyn std::error::Error>;

async fn produce_and_consume(address: String) -> Result<(), Failure> {
    let client = ClientBuilder::new(vec![address]).build().await?;
    client.controller_client()?.create_topic("greetings", 1, 1, 5_000).await?;
    let partition = client.partition_client("greetings", 0, UnknownTopicHandling::Retry).await?;
    let record = Record {
        key: None,
        value: Some(b"hello".to_vec()),
        headers: BTreeMap::new(),
        timestamp: Utc.timestamp_millis_opt(1_000).unwrap(),
    };
    partition.produce(vec![record], Compression::NoCompression).await?;
    let (records, _) = partition.fetch_records(0, 1..1_000_000, 5_000).await?;
    assert_eq!(records[0].record.value.as_deref(), Some(&b"hello"[..]));
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let (name, tag) = (env::var("IMAGE_NAME")?, env::var("IMAGE_TAG")?);
    let data = Mount::tmpfs_mount("/var/lib/kafka/data").with_mode(0o1777);
    let start_time = Instant::now();
    let node = apache::Kafka::default().with_name(&name).with_tag(&tag).with_mount(data).start().await?;
    let started = start_time.elapsed();
    produce_and_consume(format!("127.0.0.1:{}", node.get_host_port_ipv4(apache::KAFKA_PORT).await?)).await?;
    let start_time = Instant::now();
    node.stop().await?;
    println!("RESULT rust kafka::apache|{}|{}", started.as_millis(), start_time.elapsed().as_millis());
    Ok(())
}
