# Passes the secrets to Patroni or patronictl, which read passwords only from variables or their configuration.
set -eu
PATRONI_SUPERUSER_PASSWORD=$(cat /run/secrets/postgres-password)
PATRONI_REPLICATION_PASSWORD=$(cat /run/secrets/replication-password)
PATRONI_RESTAPI_PASSWORD=$(cat /run/secrets/patroni-password)
export PATRONI_SUPERUSER_USERNAME=postgres PATRONI_SUPERUSER_PASSWORD
export PATRONI_REPLICATION_USERNAME=replicator PATRONI_REPLICATION_PASSWORD
export PATRONI_RESTAPI_USERNAME=patroni PATRONI_RESTAPI_PASSWORD
exec "$@"
