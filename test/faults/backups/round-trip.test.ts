/*
 * Backs up real databases under writes, restores them into a staging project and on another node, and compares them with the original. The
 * seed varies their variables, mounts and passwords. See support/round-trip/trip.ts.
 */
import { roundTrip } from '../support/round-trip/trip.ts'
import { mongodb } from '../support/round-trip/mongodb.ts'
import { mysql } from '../support/round-trip/mysql.ts'
import { postgres } from '../support/round-trip/postgres.ts'
import { redis } from '../support/round-trip/redis.ts'
import { sqlite } from '../support/round-trip/sqlite.ts'
import { scenario } from '../support/scenario.ts'

scenario('postgres15', 'Django and pgbench', (cleanup) => roundTrip(cleanup, postgres(15)))
scenario('postgres18', 'Django, pgbench, PostGIS and pgvector', (cleanup) => roundTrip(cleanup, postgres(18)))
scenario('mariadb', 'Django and history, also with a random root password', (cleanup) =>
  roundTrip(cleanup, mysql('mariadb')),
)
scenario('mysql', "Django and settings, also beside MariaDB's clients", (cleanup) => roundTrip(cleanup, mysql('mysql')))
scenario('mongodb', 'users, indexes and GridFS', (cleanup) => roundTrip(cleanup, mongodb))
scenario('redis', 'every type, also with a password in its file', (cleanup) => roundTrip(cleanup, redis('redis')))
scenario('valkey', 'every type', (cleanup) => roundTrip(cleanup, redis('valkey')))
scenario('sqlite', 'Django and full-text search', (cleanup) => roundTrip(cleanup, sqlite))
