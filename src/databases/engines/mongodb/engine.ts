import type { DatabaseEngine } from '../engine.ts'
import { loadWith, script } from '../script.ts'

const CONNECTION = script('mongodb/scripts/connection.sh')

export const MONGODB: DatabaseEngine = {
  name: 'mongodb',
  signs: {
    image: /^mongo$/,
    command: /^mongod$/,
    variable: /^MONGO_(?:MAJOR|VERSION)$/,
    dataPath: '/data/db',
    paths: /^\/data(?:\/(?:db|configdb))?$/,
  },
  dumps: {
    title: 'MongoDB (mongodump)',
    facts: `${CONNECTION}inspect`,
    dump: `${CONNECTION}dump`,
    load: loadWith(script('mongodb/scripts/load.sh')),
    keepsSeeds: true,
    accounts: {
      variables: /^MONGO_INITDB_(?:ROOT_PASSWORD|ROOT_USERNAME|DATABASE)$/,
      keptByOthers: 'its own users',
      current: 'the root user in its variables',
    },
  },
  servers: [],
}
