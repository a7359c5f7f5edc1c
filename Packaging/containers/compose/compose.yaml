# Three controllers and a worker with a standby, on one host. docs/cluster/containers.md is the guide.
name: holdfast

x-controller: &controller
  image: localhost/holdfast
  # Without a profile, a plain `docker compose up` would restart all controllers at once. Use ./restart-controllers
  # instead.
  profiles: [controllers]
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

  # The script ./admin runs its commands in this service, and mounts the files of each command at /cluster.
  admin:
    image: localhost/holdfast
    profiles: [admin]
    working_dir: /cluster
    environment: {HOLDFAST_CONFIG: /cluster/client.json}

  # The image of ../worker/Dockerfile.
  worker:
    image: localhost/worker
    scale: 2
    volumes: ["./cluster/worker:/etc/holdfast:ro"]
    user: "10000:10000"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    restart: unless-stopped
    # This must be longer than the --stop-timeout of `holdfast lease run`.
    stop_grace_period: 30s
    # The holder and its standbys are healthy. The status has a reason only if something is wrong.
    healthcheck:
      test: [CMD, grep, -qv, '"reason":', /dev/shm/status]
      interval: 5s

volumes:
  data-0:
  data-1:
  data-2:

secrets:
  secret.json: {file: ./cluster/secret.json}
