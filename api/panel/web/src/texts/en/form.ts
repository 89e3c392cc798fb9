/** What forms say that make or change an object. */
export default {
  create: 'Create',
  save: 'Save',
  created: (name: string) => `Created ${name}.`,
  saved: (name: string) => `Saved ${name}.`,
  not: {
    number: 'Enter a number.',
    size: 'Enter a size, e.g. 64 GiB.',
    span: 'Enter a duration, e.g. 90d or 12h.',
  } as Record<string, string>,
  repeatedKey: (key: string) => `The key ${key} is given twice. A key can have only one value.`,
  conflict: {
    title: 'Someone else changed this while you were editing',
    kept: 'Your edits are still in the form. Merge their changes to continue.',
    both: (fields: string) => `You both changed: ${fields}. All other changes are merged.`,
    replaced: 'Someone deleted this object and created another one with its name. Reload the page to edit the new one.',
    merge: 'Merge their changes',
    mine: 'Merge, and use my values',
    theirs: 'Merge, and use their values',
    waits: 'Merge the newer changes first.',
  },
  deletes: (volumes: string) => `Nothing is saved yet. This change deletes ${volumes}.`,
  acceptDeletion: 'Delete these volumes when I save',
  marked: 'Correct the marked fields to see the plan.',
  next: (step: string) => `Next step: ${step}`,
  first: 'The plan appears here once the form is complete.',
}
