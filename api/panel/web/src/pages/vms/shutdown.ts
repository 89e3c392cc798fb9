import type { Choice, Chosen } from '../../act/act.svelte'
import t from '../../texts/en/vms'

const minuteNS = 60e9
const periods = [1, 5, 10, 30, 60].map((n) => ({ value: String(n), label: t.minutes(n) }))

export const graceChoices: Choice[] = [
  { name: 'grace', label: t.grace, value: '', options: [{ value: '', label: t.graceDefault }, ...periods] },
  { name: 'no_force', label: t.noForce },
]

export const shutdownChoices: Choice[] = [...graceChoices, { name: 'force', label: t.force, hint: t.forceHint }]

/** shutdownOf returns the API's shutdown options for the choices of a dialog. */
export function shutdownOf({ force, grace, no_force }: Chosen) {
  return { force: !!force, grace_ns: Number(grace) * minuteNS || undefined, no_force: !!no_force || undefined }
}

/** shutdownFlags returns the same choices as flags of a command. */
export function shutdownFlags({ force, grace, no_force }: Chosen): string[] {
  return [...(force ? ['--force'] : []), ...(grace ? ['--grace', `${grace}m`] : []), ...(no_force ? ['--no-force'] : [])]
}
