# Pipeline: OTLP over HTTP -> Kafka topic -> file.
receivers:
  otlp: {protocols: {http: {endpoint: "${env:LISTEN}"}}}
  kafka:
    brokers: ["${env:BROKER}"]
    initial_offset: earliest
    message_marking: {after: true}
exporters:
  kafka:
    brokers: ["${env:BROKER}"]
    producer: {required_acks: -1}
    sending_queue: {queue_size: 100000}
  file: {path: "${env:FILE}"}
service:
  telemetry: {metrics: {level: none}}
  pipelines:
    logs/in: {receivers: [otlp], exporters: [kafka]}
    logs/out: {receivers: [kafka], exporters: [file]}
