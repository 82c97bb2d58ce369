package io.bosingak.model;

import java.time.Instant;
import org.jspecify.annotations.Nullable;

/**
 * The ended triggers of a topic whose labels were not kept.
 *
 * @param topic empty for all topics
 * @param endedBefore null if no labels are kept now either
 */
public record HistoryGap(String topic, @Nullable Instant endedBefore) {}
