import { toSnakeCase } from '../../base/json/field-names.ts'
import { listedBackups } from '../contract/listed-backups.ts'
import type { RestoreRequest } from '../contract/restores.ts'
import type { RestoreLimit, Restores } from '../contract/restore-operations.ts'
import type { DataReplacements, Replacement } from './data-replacements.ts'
import type { ClusterBackups } from './cluster-backups.ts'
import { directoriesNamed, planRestore, type RestoreFacts, type RestorePart } from './plan-restore.ts'
import { mayBeForeign } from './backup-records.ts'
import { restorePoints } from './restore-points.ts'
import { isPreview } from '../../deploy/plan/plan-node.ts'

/** Turns requests for restores into operations. */
export function createRestores(backups: ClusterBackups, replacements: DataReplacements): Restores {
  /** Checks the plan rather than the request, because a restore may take further directories along. */
  function requireOwn({ name, backup, target }: RestorePart, { directories }: RestoreFacts, limit: RestoreLimit): void {
    const source = directories.get(name)
    const record = backups.record(name)
    if (!source || ![...source.services, ...target.services].every(limit.hasService))
      throw limit.denial('cannot restore data that another project uses. Ask an admin')
    if (record && mayBeForeign(record, backup.id, source.deployment.project))
      throw limit.denial(
        `cannot restore backup ${backup.id}, which an earlier ${name} has left and which may hold another project's data. Choose a later backup, or ask an admin`,
      )
  }
  /** @param isExact whether the request names directories, rather than services or projects */
  const plan = (request: RestoreRequest, limit: RestoreLimit | undefined, isExact = false) => {
    const facts = backups.restoreFacts()
    const named = (name: string): string[] => (isExact ? [name] : directoriesNamed(facts, name))
    const { name, into, without_isolation: withoutIsolation } = request
    const targets = into === undefined ? into : named(into)
    const sources = withoutPreviewBuckets(facts, named(name), name, targets)
    const { parts, ...texts } = planRestore(facts, request, sources, targets)
    if (limit) for (const part of parts) requireOwn(part, facts, limit)
    for (const part of parts) backups.requireRestorable(part)
    const replaced = parts.map(
      ({ name: source, backup: { id, time, format }, target, nodeId, from, replay }): Replacement => ({
        directory: target.name,
        nodeId,
        from,
        backup: {
          name: source,
          id,
          time,
          withoutIsolation,
          until: replay?.until,
          isLatest: request.at === undefined && request.id === undefined,
          ...(format === 'objects' && { isBucket: true }),
        },
      }),
    )
    return { replaced, texts, ids: Object.fromEntries(parts.map((part) => [part.name, part.backup.id])) }
  }
  return {
    restorePoints(name) {
      const facts = backups.restoreFacts()
      const names = directoriesNamed(facts, name)
      const own = [...facts.backups].filter(([each]) => names.includes(each))
      return restorePoints(new Map(own.map(([each, all]) => [each, listedBackups(all)])))
    },
    planRestore(request, limit) {
      const { replaced, texts, ids } = plan(request, limit)
      const { services, warnings, comparison } = replacements.preview(replaced)
      return {
        backups: ids,
        services,
        comparison: comparison && toSnakeCase(comparison),
        consequences: [...texts.consequences, ...warnings],
        summary: texts.summary,
        warnings: [...texts.warnings, ...warnings],
      }
    },
    restore: (request, by, limit) => replacements.begin(() => plan(request, limit).replaced, by),
    upgradeData: (service, artifact, by) => replacements.begin(() => [backups.planUpgrade(service, artifact)], by),
    async restoreDirectory(name, request, by, limit) {
      const { id } = await replacements.begin(() => plan({ ...request, name }, limit, true).replaced, by)
      return backups.restoreStatus(id)
    },
  }
}

/** No login covers a preview's bucket, and a branch can make it public, so it gets a backup only if the request names the bucket. */
export function withoutPreviewBuckets(
  { directories }: RestoreFacts,
  sources: string[],
  named: string,
  targets: readonly string[] = [],
): string[] {
  const receivers = targets.flatMap((name) => directories.get(name)?.deployment ?? [])
  if (!receivers.some(isPreview)) return sources
  return sources.filter((name) => name === named || !directories.get(name)?.deployment.bucket)
}
