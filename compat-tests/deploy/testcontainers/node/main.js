// Starts the image with the unmodified Testcontainers Kafka module and tests it with kafkajs.
const { KafkaContainer } = require("@testcontainers/kafka");
const { Kafka, logLevel } = require("kafkajs");

async function main() {
  let startTime = Date.now();
  const container = await new KafkaContainer(process.env.IMAGE).withKraft().withExposedPorts(9093)
    .withTmpFs({ "/var/lib/kafka/data": "mode=1777" }).start();
  const started = Date.now() - startTime;
  const kafka = new Kafka({ brokers: [`${container.getHost()}:${container.getMappedPort(9093)}`], logLevel: logLevel.ERROR });
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: "greetings", messages: [{ value: "hello" }] });
  await producer.disconnect();
  const consumer = kafka.consumer({ groupId: "readers" });
  await consumer.connect();
  await consumer.subscribe({ topic: "greetings", fromBeginning: true });
  const value = await new Promise((resolve) =>
    consumer.run({ eachMessage: async ({ message }) => resolve(message.value.toString()) }));
  await consumer.disconnect();
  if (value !== "hello") throw new Error(`consumed ${value}`);
  startTime = Date.now();
  await container.stop();
  console.log(`RESULT node @testcontainers/kafka|${started}|${Date.now() - startTime}`);
}

main().then(() => process.exit(0), (error) => { console.error(error); process.exit(1); });
