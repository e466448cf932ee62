/*
 * Takes a service with the key `database` through its life, as a container and as the installed server, while an app uses it with a real
 * client library. The seed chooses the order of the steps, the settings and the passwords. See support/round-trip/managed-trip.ts.
 */
import { managedTrip } from '../support/round-trip/managed-trip.ts'
import { managedMysql, managedPostgres, managedRedis } from '../support/round-trip/managed-kinds.ts'
import { scenario } from '../support/scenario.ts'

scenario('managed-postgres', 'psycopg2, from version 15 to 18', (cleanup) => managedTrip(cleanup, managedPostgres()))
scenario('managed-mariadb', 'MySQLdb', (cleanup) => managedTrip(cleanup, managedMysql('mariadb')))
scenario('managed-mysql', 'MySQLdb', (cleanup) => managedTrip(cleanup, managedMysql('mysql')))
scenario('managed-redis', 'redis-py', (cleanup) => managedTrip(cleanup, managedRedis('redis')))
scenario('managed-valkey', 'redis-py', (cleanup) => managedTrip(cleanup, managedRedis('valkey')))
