import type { ApiLiveNode } from '../../../../src/api/types.ts'
import { describePaths } from '../../../../src/base/cluster/peer-paths.ts'
import { Facts, Section } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** Lists the nodes that cannot dial some of their peers. Hidden if there are none. */
export function NetworkPaths({ nodes }: { nodes: readonly ApiLiveNode[] }) {
  const indirect = nodes.filter(({ paths }) => paths)
  if (indirect.length === 0) return null
  return (
    <Section title="Network" note="Nodes that cannot dial each other">
      <Facts
        facts={indirect.map(({ node_id, paths }) => [node_id, escapeInvisible(describePaths(paths).join('; '))])}
      />
    </Section>
  )
}
