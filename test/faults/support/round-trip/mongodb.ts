import { dirname } from 'node:path'
import { MONGO_TOOLS, MONGODB } from '../../../../scripts/parts.ts'
import { type Access, client, type Database, ENTRYPOINT, PYTHON, SERVERS } from './database.ts'

/**
 * Like the official entrypoint, this sets the database up through a first server on 127.0.0.1 that asks for no password.
 * The pauses make each stage last long enough to catch a restore that mistakes that server for the final one. Python's
 * driver takes the place of mongosh, which neither Debian nor conda-forge has.
 */
const START = `${ENTRYPOINT}
case $1 in -*) set -- mongod "$@";; esac
if [ "$(id -u)" = 0 ]; then own /data/db /data/configdb; exec $as_owner "$0" "$@"; fi
from_files MONGO_INITDB_ROOT_USERNAME MONGO_INITDB_ROOT_PASSWORD APP_PASSWORD
set -- "$@" --dbpath "\${DBPATH:=/data/db}" --port "\${PORT:=27017}" --nounixsocket --quiet --wiredTigerCacheSizeGB 0.25
mkdir -p "$DBPATH"
if [ ! -e "$DBPATH/WiredTiger" ]; then
  "$@" --bind_ip 127.0.0.1 >/dev/null &
  shell() { LANG=C.UTF-8 ${PYTHON} -c "import os, pymongo; env = os.environ; server = pymongo.MongoClient('127.0.0.1', $PORT, serverSelectionTimeoutMS=120000); $1"; }
  shell "server.admin.command('ping')"
  sleep 2
  shell "server.admin.command('createUser', env['MONGO_INITDB_ROOT_USERNAME'], pwd=env['MONGO_INITDB_ROOT_PASSWORD'], roles=['root'])"
  sleep 2
  init_scripts
  kill $!; wait $!
fi
exec "$@" --auth --bind_ip_all`

const INIT = {
  'shop.sh': `shell "server.shop.command('createUser', 'app', pwd=env['APP_PASSWORD'], roles=['readWrite'])
server.shop.seeds.insert_many([{'_id': 1}, {'name': 'generated id'}])
server.shop.obsolete.insert_one({})"`,
}

/** The first server also lets the application sign in, but only the final one limits what it may do. */
const PING = `
db.seeds.find_one()
assert server.admin.command('getCmdLineOpts', check=False).get('codeName') == 'Unauthorized', 'still being set up'`

const FILL = `
import bson, datetime, gridfs
db.kinds.insert_one({'decimal': bson.Decimal128('1.10'), 'long': bson.Int64(1), 'bytes': b'\\0\\xff', 'at': datetime.datetime.now(), 'text': '😀'})
db.commands.insert_many({'name': name, **rest} for name, rest in server.admin.command('listCommands')['commands'].items())
db.commands.create_index('name', unique=True, collation={'locale': 'de'})
db.commands.create_index([('help', 'text')])
db.kinds.create_index('at', expireAfterSeconds=10 ** 9, partialFilterExpression={'long': 1})
db.create_collection('capped', capped=True, size=4096, validator={'n': {'$type': 'int'}}).insert_one({'n': 1})
db.command('create', 'names', viewOn='commands', pipeline=[{'$project': {'name': 1}}])
gridfs.GridFS(db).put(bytes(range(256)) * 4000, filename='picture')
db.seeds.update_one({'_id': 1}, {'$set': {'changed': True}})
db.obsolete.drop()
server.other.empty.create_index('n')
db.command('createRole', 'reader', privileges=[], roles=['read'])
db.command('createUser', 'report', pwd='report', roles=['reader'])`

const DESCRIBE = `
import hashlib
for name in set(server.list_database_names()) - {'admin', 'config', 'local'}:
  for about in server[name].list_collections(filter={'name': {'$nin': ['list_a', 'list_b', 'system.views']}}):
    each = server[name][about['name']]
    print('table', each.full_name, dumps(about['options'], sort_keys=True), hashlib.md5(repr(list(each.find().sort('_id'))).encode()).hexdigest())
    for index in each.list_indexes() if about['type'] == 'collection' else []: print('index', each.full_name, dumps(index, sort_keys=True))
for account in [*server.admin.system.users.find(), *server.admin.system.roles.find()]: print('account', account['_id'], account['roles'])`

/** The tools read it from YAML, where a leading space has a meaning. */
const rootPassword = (text: string): string => ` ${text}`

export const mongodb: Database = {
  image: {
    name: 'mongo:8',
    folders: { mongodb: dirname(MONGODB), 'mongo-tools': dirname(MONGO_TOOLS) },
    env: { PATH: `${SERVERS}/mongodb/bin:${SERVERS}/mongo-tools/bin` },
    port: 27017,
    volumes: ['/data/db', '/data/configdb'],
    dataPath: '/data/db',
    entrypoint: START,
    command: ['mongod'],
  },
  forms: ['program', 'container'],
  vary(form, pick) {
    const user = pick('root', 'shop admin')
    const options = pick([], ['--directoryperdb'])
    const python = ({ port, passwords }: Access, isRoot: boolean, code: string) => {
      const account = isRoot ? [user, rootPassword(passwords.root), 'admin'] : ['app', passwords.app, 'shop']
      const head = `import json, sys, pymongo
from bson.json_util import dumps
user, password, source = json.load(sys.stdin)
server = pymongo.MongoClient('127.0.0.1', ${port}, username=user, password=password, authSource=source, serverSelectionTimeoutMS=5000)
db = server.shop\n`
      return client([PYTHON, '-c', head + code], {}, JSON.stringify(account))
    }
    return {
      flags: [],
      method: /as a dump of MongoDB/,
      hasPassword: true,
      isTransactional: false,
      setup: ({ passwords }) => ({
        env: { ...(form === 'program' && { DBPATH: '{data}/main', PORT: '{port}' }) },
        secrets: {
          MONGO_INITDB_ROOT_USERNAME: user,
          MONGO_INITDB_ROOT_PASSWORD: rootPassword(passwords.root),
          APP_PASSWORD: passwords.app,
        },
        files: INIT,
        command: ['mongod', ...options],
      }),
      ping: (access) => python(access, false, PING),
      fill: (access) => python(access, true, FILL),
      write: (access) =>
        python(
          access,
          false,
          "for each in db.list_a, db.list_b: each.insert_one({'_id': each.count_documents({}) + 1})",
        ),
      lists: (access) =>
        python(
          access,
          false,
          "for each in db.list_a, db.list_b: print(each.count_documents({}), max(each.distinct('_id')))",
        ),
      describe: async (access) => (await python(access, true, DESCRIBE)).split('\n'),
    }
  },
}
