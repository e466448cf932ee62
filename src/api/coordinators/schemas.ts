import { z } from 'zod'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'

const COORDINATOR = z
  .object({
    node_id: z.string(),
    state: z.enum(['leader', 'standby', 'voter', 'joining', 'unreachable']).register(SCHEMA_DOCS, {
      description: 'A `voter` runs etcd, but never becomes the leader and cannot read the state',
    }),
    address: z.string(),
    etcd_version: z.string().nullable(),
    problems: z.array(z.string()).register(SCHEMA_DOCS, { description: 'Each problem with its fix' }),
  })
  .register(SCHEMA_DOCS, { id: 'Coordinator' })

const COORDINATORS_FIELDS = {
  store: z.enum(['vault', 'etcd', 'external-etcd']).register(SCHEMA_DOCS, {
    description: "Where the cluster's state is stored",
  }),
  leader: z.string().nullable(),
  term: z.int().register(SCHEMA_DOCS, { description: 'Increases with each election' }),
  failures_tolerated: z.int().register(SCHEMA_DOCS, {
    description: 'Number of coordinators that may fail now without a loss of control',
  }),
  coordinators: z.array(COORDINATOR),
}

export const COORDINATORS = z.object(COORDINATORS_FIELDS).register(SCHEMA_DOCS, { id: 'Coordinators' })

export const CHANGED_COORDINATORS = z
  .object({
    ...COORDINATORS_FIELDS,
    notes: z.array(z.string()).register(SCHEMA_DOCS, { description: 'Warnings and advice about the change' }),
  })
  .register(SCHEMA_DOCS, { id: 'ChangedCoordinators' })
