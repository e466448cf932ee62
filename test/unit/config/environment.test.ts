import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { test } from 'node:test'
import { ERROR_CODES } from '../../../src/base/errors.ts'
import { ENVIRONMENT_VARIABLES } from '../../../src/config/index.ts'

const sources = resolve(import.meta.dirname, '../../../src')
/** Variables that are not for users: P2P Core sets them for its child processes, names them in files for other programs, or gets them from its tests. */
const OWN =
  /^AWS_(?:(?:DEFAULT_)?REGION|BUCKET|ENDPOINT|\w+_CHECKSUM_\w+|USE_PATH_STYLE_ENDPOINT)$|^P2P_(?:CONTEXT|OFFLINE|TEST_POSTGRES|TEST_RESET|DATABASE_\w+|NEW_USER|PRIMARY_HOST|PRIMARY_PORT|STANDBY_NAME|PROGRAM\w*|BRIDGE_PASSWORD|URL_PASSWORD|IS_OTHER_SERVICE|BACKUP_\w+|SHIM|STRICT_VERSIONS|PRODUCTION_DEFAULTS|JAVA_COMMAND|BUNDLED_NODE|INSTALLED_NODEJS|CONFIG|DATA|SECRETS|NODE_ID|PORT|SERVICE_INSTANCE|LAUNCHD_LOG|UNIT_REVISION|KILL_CHILDREN_FIRST|PERCENT|RESTART_FILE|TEST_CRASH_FILE|TEST_SHARED_NETWORK|V)$/

test('lists exactly the environment variables that the source uses', () => {
  const named = readdirSync(sources, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts'))
    .flatMap((name) => readFileSync(join(sources, name), 'utf8').match(/\b(?:P2P|AWS)(?:_[A-Z]+)+\b/g) ?? [])
    .filter((name) => !(name in ERROR_CODES) && !OWN.test(name))
  assert.deepEqual([...new Set(named)].sort(), ENVIRONMENT_VARIABLES.toSorted())
})
