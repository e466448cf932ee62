import { cutReason } from '../../../base/text/cut-text.ts'
import { messageOf } from '../../../base/errors.ts'
import { outputOf } from '../service-script.ts'
import type { MajorUpgrade, PackedService } from '../engine.ts'
import { script } from '../script.ts'
import { CONNECTION, DUMP_ALL, DUMP_SETTINGS } from './dump.ts'

export const POSTGRES_UPGRADE: MajorUpgrade = {
  title: 'PostgreSQL',
  majorOf,
  countRows: script('postgres/scripts/count-rows.sh'),

  // Only the new version's pg_dumpall knows what has changed, such as the default privileges.
  async dump(old, { spec, tools }, { output, signal }) {
    const step = { title: 'The dump command', output, signal }
    await old({ ...step, line: DUMP_SETTINGS })
    if (!tools) {
      await old({
        ...step,
        line: `search=$PATH\n${CONNECTION}PATH=/usr/lib/postgresql/${majorOf(spec)}/bin:$search\n${DUMP_ALL}`,
      })
      return []
    }
    const account = script('postgres/scripts/account.sh')
    const env = {
      PGHOST: '127.0.0.1',
      PGPORT: await outputOf(old, { ...step, line: `${CONNECTION}printf %s "$PGPORT"` }),
    }
    // The server may refuse connections over TCP, or be the newer of the two.
    const check = outputOf(tools, {
      ...step,
      env,
      line: `${account}pg_dumpall --no-password --globals-only >/dev/null`,
    })
    const refusal = await check.then(() => undefined, messageOf)
    await (refusal === undefined
      ? tools({ ...step, env, line: account + DUMP_ALL })
      : old({ ...step, line: CONNECTION + DUMP_ALL }))
    const warning = `Warning: the old version's pg_dumpall was used, so check your users' privileges. The new one could not read the server. ${refusal}`
    return refusal === undefined ? [] : [cutReason(warning)]
  },

  // Without statistics, the first queries could be very slow.
  async finish(run, next, signal) {
    const line = `${CONNECTION}sql -c 'SHOW server_version'; vacuumdb --no-password --all --analyze-only --quiet`
    const found = Number.parseInt(await outputOf(run, { title: 'Collecting statistics', line, signal }), 10)
    if (found !== (majorOf(next) ?? found))
      throw new Error(
        `The new image should have PostgreSQL ${majorOf(next)}, but starts version ${found}. Check its PATH and its command`,
      )
  },
}

/** For an image, this is as far as its variables or its tag tell. pgautoupgrade reads older versions too. */
function majorOf({ manifest, image }: PackedService): number | undefined {
  const { container, managedDatabase } = manifest
  if (!container) return managedDatabase && Number.parseInt(managedDatabase.version, 10)
  const env: Partial<Record<string, string>> = { ...image?.program?.env, ...container.env, ...manifest.env }
  const [, inPath] = /\/postgresql\/(\d+)\/bin/.exec(env['PATH'] ?? '') ?? []
  const [, inTag] = /:(?:.*pg)?(\d\d)(?:[-.@]|$)/.exec(container.image ?? '') ?? []
  const major = Number.parseInt(env['PG_MAJOR'] ?? inPath ?? inTag ?? '', 10)
  return Number.isNaN(major) || env['PGTARGET'] !== undefined ? undefined : major
}
