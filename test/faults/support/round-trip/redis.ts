import { VALKEY } from '../../../../scripts/parts.ts'
import { type Access, client, type Database, ENTRYPOINT, INIT_SCRIPTS, SERVERS, type Variables } from './database.ts'

const START = `${ENTRYPOINT}
case $1 in -* | *.conf) set -- "$SERVER" "$@";; esac
if [ "$(id -u)" = 0 ]; then
  mkdir -p /data; cd /data
  [ "$1" != "$SERVER" ] || { own /data; exec $as_owner "$0" "$@"; }
fi
umask 077
exec "$@"`

const FILL = String.raw`set "bytes\x00\xff" "\r\n"
set expiring 1 exat 4000000000
hset hash a 1 b 2
zadd scores 0.1 a inf b
sadd set 1 2 3
pfadd visitors a b c
geoadd places 13.4 52.5 berlin
xadd stream 1-1 a 1
xgroup create stream workers 0
xreadgroup group workers first streams stream >
function load "#!lua name=shop\nredis.register_function('one', function() return 1 end)"
select 9
rpush queue a b c
eval "for n = 1, 5000 do redis.call('set', n, n) end" 0`

const EXPIRING_FIELD = 'hsetex cart exat 4000000000 fields 1 apples 3'

const DESCRIBE = `local lines = {}
for db = 0, 15 do
  redis.call('select', db)
  for _, key in ipairs(redis.call('keys', '*')) do
    local kind = redis.call('type', key).ok
    local read = { string = { 'get', key }, hash = { 'hgetall', key }, zset = { 'zrange', key, 0, -1, 'withscores' }, set = { 'smembers', key },
      list = { 'lrange', key, 0, -1 }, stream = { 'xpending', key, 'workers' } }
    local value = redis.sha1hex(cjson.encode({ redis.call(unpack(read[kind])), kind == 'stream' and redis.call('xrange', key, '-', '+') }))
    if not key:find('^list_') then table.insert(lines, table.concat({ 'key', db, cjson.encode(key), redis.call('expiretime', key), value }, ' ')) end
  end
end
return lines`

/** Quotes a word of a configuration file. */
const quoted = (text: string): string => `"${text.replaceAll(/["\\]/g, '\\$&')}"`

export function redis(kind: 'redis' | 'valkey'): Database {
  const bin = kind === 'redis' ? '/usr/bin' : `${SERVERS}/valkey/bin`
  const SERVER = `${kind}-server`
  return {
    image: {
      name: `${kind}:latest`,
      folders: kind === 'redis' ? {} : { valkey: VALKEY },
      env: { PATH: bin, SERVER },
      port: 6379,
      volumes: [],
      dataPath: '/data',
      entrypoint: START,
      command: [SERVER],
    },
    forms: kind === 'redis' ? ['program', 'container', 'fallback'] : ['program', 'container'],
    vary(form, pick) {
      const way = form === 'fallback' ? 'file' : pick('none', 'variable', form === 'program' ? 'variable' : 'argument')
      const persistence = pick([], ['--appendonly', 'yes'], ['--appendonly', 'yes', '--appendfilename', 'shop.aof'])
      const options = [...persistence, '--protected-mode', 'no', '--repl-diskless-sync-delay', '0']
      if (form === 'program') options.push('--port', '{port}', '--dir', '{data}')
      const cli = async ({ port, passwords }: Access, input: string, ...args: string[]) => {
        const env: Variables = way === 'none' ? {} : { REDISCLI_AUTH: passwords.app }
        const output = await client([`${bin}/${kind}-cli`, '-p', String(port), ...args], env, input)
        if (output === '' || /^(?:ERR|NOAUTH|LOADING|EXECABORT)/m.test(output))
          throw new Error(`${kind}-cli: ${output}`)
        return output
      }
      const script = (access: Access, lua: string) => cli(access, '', 'eval', lua, '0')
      return {
        flags: [],
        method: way === 'file' ? /could not be dumped.*NOAUTH/s : /is backed up to/,
        hasPassword: way !== 'none',
        isTransactional: true,
        setup: ({ passwords: { app } }) => ({
          env: { ...(way === 'variable' && form !== 'program' && { REDIS_PASSWORD: app }) },
          ...(way === 'variable' && form === 'program' && { secrets: { REDIS_PASSWORD: app } }),
          ...(way === 'file' && { files: { 'redis.conf': `requirepass ${quoted(app)}` } }),
          command: {
            none: [SERVER, ...options],
            argument: [SERVER, ...options, '--requirepass', app],
            variable: ['sh', '-c', `exec ${SERVER} "$@" --requirepass "$REDIS_PASSWORD"`, 'sh', ...options],
            file: [`${INIT_SCRIPTS}/redis.conf`, ...options],
          }[way] as string[],
        }),
        ping: (access) => cli(access, 'ping'),
        fill: (access) => cli(access, kind === 'valkey' ? `${EXPIRING_FIELD}\n${FILL}` : FILL),
        write: (access) =>
          script(
            access,
            "local n = redis.call('llen', 'list_a') + 1; redis.call('rpush', 'list_a', n); return redis.call('rpush', 'list_b', n)",
          ),
        lists: (access) => cli(access, 'llen list_a\nlindex list_a -1\nllen list_b\nlindex list_b -1'),
        describe: async (access) => [
          ...(await script(access, DESCRIBE)).split('\n'),
          ...(kind === 'valkey' ? [`field ${await cli(access, 'hexpiretime cart fields 1 apples')}`] : []),
          `functions ${await cli(access, 'function list withcode')}`,
        ],
      }
    },
  }
}
