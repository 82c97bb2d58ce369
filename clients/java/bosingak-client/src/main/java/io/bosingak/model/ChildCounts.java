package io.bosingak.model;

/**
 * The children of a parent. The last four numbers add up to {@code total}.
 *
 * @param closed the parent fires as soon as no child is pending
 * @param failed the children that became dead letters
 * @param cancelled the children that were cancelled or aborted
 */
public record ChildCounts(boolean closed, int total, int pending, int completed, int failed, int cancelled) {}
