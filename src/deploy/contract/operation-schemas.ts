import { z } from 'zod'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { ROLLOUT } from './deployment-schemas.ts'
import { BUILD_LOG } from '../../builds/contract/build.ts'

export const OPERATION_STATE = z.enum(['running', 'succeeded', 'failed'])

export const STEP_STATE = describe(
  z.enum(['waiting', 'running', 'succeeded', 'failed', 'skipped']),
  'A step waits for its dependencies, and is skipped if one of them fails',
)

export const OPERATION = z
  .object({
    id: z.int(),
    kind: z.enum([
      'deploy',
      'rollback',
      'stop',
      'start',
      'restart',
      'move',
      'remove',
      'drain',
      'restore',
      'upgrade',
      'scale',
      'secret',
      'import',
      'route',
      'rotate',
      'cluster-upgrade',
      'backup',
      'variables',
      'keep',
    ]),
    scope: describe(z.enum(['project', 'service', 'node', 'cluster']), 'What `subject` names'),
    subject: z.string(),
    service: describe(z.string().optional(), 'Set if it changes only this service'),
    revision: describe(z.int().optional(), 'The revision of the project that it deploys'),
    state: OPERATION_STATE,
    is_undoing: describe(
      z.literal(true).optional(),
      'Set once it has failed or was cancelled, and the later steps undo the changes',
    ),
    cancelled_by: describe(z.string().optional(), 'Who cancelled it. A cancelled operation ends in the state `failed`'),
    undo_release: describe(
      z.array(z.string()).optional(),
      'The commands that return the databases to the time before its release command, if it changes one service or has no revision',
    ),
    message: describe(z.string().optional(), 'Once it has ended: the result, or what is left to do'),
    by: z.string(),
    at_ms: z.number(),
    ended_at_ms: z.number().optional(),
    steps: z.array(
      z.object({
        title: z.string(),
        state: STEP_STATE,
        service: describe(z.string().optional(), 'The service that it changes'),
        host: describe(z.string().optional(), 'The host that it routes'),
        message: describe(z.string().optional(), 'The progress, the result, or why it failed or was skipped'),
        is_undo: describe(z.literal(true).optional(), 'Set if it undoes an earlier step'),
        notes: z.array(z.string()).optional(),
        log: describe(
          BUILD_LOG.optional(),
          'The log of a build. The list of operations has it only while the operation runs',
        ),
        rollout: ROLLOUT.optional(),
      }),
    ),
  })
  .register(SCHEMA_DOCS, { id: 'Operation' })

export const OPERATIONS = z.object({ operations: describe(z.array(OPERATION), 'Newest first') })
