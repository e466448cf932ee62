import type { RestoreRequest } from '../contract/restores.ts'
import type { Restores } from '../contract/restore-operations.ts'
import type { DataReplacements, Replacement } from './data-replacements.ts'
import type { ClusterBackups } from './cluster-backups.ts'
import { directoriesNamed, planRestore } from './plan-restore.ts'
import { restorePoints } from './restore-points.ts'

/** Turns requests for restores into operations. */
export function createRestores(backups: ClusterBackups, replacements: DataReplacements): Restores {
  /** @param isExact whether the request names directories, rather than services or projects */
  const plan = (request: RestoreRequest, isExact = false) => {
    const facts = backups.restoreFacts()
    const named = (name: string): string[] => (isExact ? [name] : directoriesNamed(facts, name))
    const { name, into, without_isolation: withoutIsolation } = request
    const { parts, ...texts } = planRestore(facts, request, named(name), into === undefined ? into : named(into))
    for (const part of parts) backups.requireRestorable(part)
    const replaced = parts.map(
      ({ name: source, backup: { id }, target, nodeId, replay }): Replacement => ({
        directory: target.name,
        nodeId,
        backup: { name: source, id, withoutIsolation, until: replay?.until, isLatest: request.at === undefined },
      }),
    )
    return { replaced, texts, ids: Object.fromEntries(parts.map((part) => [part.name, part.backup.id])) }
  }
  return {
    restorePoints(name) {
      const facts = backups.restoreFacts()
      const names = directoriesNamed(facts, name)
      return restorePoints(new Map([...facts.backups].filter(([each]) => names.includes(each))))
    },
    planRestore(request) {
      const { replaced, texts, ids } = plan(request)
      const { services, warnings } = replacements.preview(replaced)
      return {
        backups: ids,
        services,
        consequences: [...texts.consequences, ...warnings],
        summary: texts.summary,
        warnings: [...texts.warnings, ...warnings],
      }
    },
    restore: (request, by) => replacements.begin(() => plan(request).replaced, by),
    upgradeData: (service, artifact, by) => replacements.begin(() => [backups.planUpgrade(service, artifact)], by),
    async restoreDirectory(name, request, by) {
      const { id } = await replacements.begin(() => plan({ ...request, name }, true).replaced, by)
      return backups.restoreStatus(id)
    },
  }
}
