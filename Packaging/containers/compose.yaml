# Three controllers on one host. docs/cluster/containers.md explains how to create the secret and the image.
x-controller: &controller
  image: localhost/holdfast
  command: [holdfastd, run]
  environment:
    HOLDFASTD_CONTROLLERS: holdfast-0:17070,holdfast-1:17070,holdfast-2:17070
    HOLDFASTD_CLUSTER_SECRET: /run/secrets/secret.json
    HOLDFASTD_DATA_DIRECTORY: /var/lib/holdfast
  secrets: [secret.json]
  user: "17070:17070"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  stop_grace_period: 30s
  healthcheck:
    test: [CMD, holdfastd, health]
    interval: 5s
    start_period: 60s

services:
  holdfast-0:
    <<: *controller
    hostname: holdfast-0
    volumes: ["data-0:/var/lib/holdfast"]
  holdfast-1:
    <<: *controller
    hostname: holdfast-1
    volumes: ["data-1:/var/lib/holdfast"]
  holdfast-2:
    <<: *controller
    hostname: holdfast-2
    volumes: ["data-2:/var/lib/holdfast"]

volumes:
  data-0:
  data-1:
  data-2:

secrets:
  secret.json: {file: ./cluster/secret.json}
