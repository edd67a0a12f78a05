# The selections of integration tests that are run instead of the whole suite. Sourced by ./test.
# shellcheck shell=bash
# shellcheck disable=SC2034 # ./test and jobs.sh use the variables

# The scenarios of a plain ./test: one for each thing that stolon exists for.
core_scenarios=(
	TestInitWithOneKeeper
	TestStandbyReplicates
	TestParametersReachEveryInstance
	TestFailover
	TestFastFailoverOfKilledMaster
	TestSynchronousFailoversLoseNothing
	TestTwoSynchronousStandbysLoseNothing
	TestStandbysFollowWhereverTheWALEnds
	TestStandbyThatSkipsTheForkConfirmsNothing
	TestClientsAreHeldDuringFailover
	TestOldMasterReturns
	TestSwitchoverLosesNothing
	TestSentinelLeaderFailover
	TestProxySurvivesStoreOutage
	TestRestoreFromBackup
	TestToolsOf017ReadTheUpstream
)

# The scenarios that CI repeats with the newest PostgreSQL. The nightly jobs repeat all core scenarios.
newest_version_scenarios=(
	TestParametersReachEveryInstance
	TestFailover
	TestRestoreFromBackup
	TestTextsOfPostgreSQL
)

# The scenarios that CI adds to the core scenarios: each shows a safety rule against behavior of PostgreSQL or of
# the store that the simulator only models.
safety_scenarios=(
	TestTimelineFork
	TestDivergedStandbyIsRewoundOnlyIfNoTransactionHasEnded
	TestNoTableGetsAFileThatARecoveryInPlaceHasLeft
	TestCancelledCommitKeepsWaiting
	TestRetryOfATerminatedCommitWaitsForTheStandby
	TestNumberOfASequenceWaitsForTheStandby
	TestReadsWaitForTheStandbyOnlyWithDirectClients
	TestCommitThatQueuesForNotifyIsRolledBackByItsTimeout
	TestCommitsContinueWithoutAStandbyWhileTheCheckpointerIsBusy
	TestSubscriptionWithItsDefaultsLosesNoRowInAFailover
	TestKeepersDataKeepsItsSynchronousStandbys
	TestPreviousMasterIsNotReelectedIfSuccessorWasPromoted
	TestOverriddenListIsNoticedAndRestored
	TestInternalOnly
	TestLostData
	TestElectedStandbyFetchesMissingWAL
	TestStandbyClusterFollowsWhereverTheWALEnds
	TestRestoredRestOfARecordReachesCascadingStandby
	TestFormerMasterReplacesLaggingSpareAfterSwitchover
	TestStandbyThatLacksWALIsNotPromoted
	TestFailoverWhileACatalogIsLocked
	TestCrashedStandbyIsPromotedOnItsLastTimeline
	TestCrashWithinPromotionStillCreatesTimeline
	TestPausedStandbyWithALockedCatalogFollowsTheNewMaster
	TestMasterThatCrashesBeforeItsFirstCheckpointIsCopiedIfItsWALIsDamaged
	TestMasterThatCrashesBeforeItsFirstCheckpointIsRewound
	TestFilesOfACrashedMasterCorruptNoTable
	TestStandbyRestoredFromSnapshotIsNotElected
	TestReplayedPositionsSurviveACrash
	TestRestoredSegmentReplacesNoReceivedWAL
	TestStandbyRestoresNoWALPastTheFork
	TestOldMasterArchivesOnlyTheSurvivingHistory
	TestRestoreToPointInTime
	TestFailedRestoreKeepsOldData
	TestStandbyClusterFollowsAndIsPromoted
	TestFormerLeaderDoesNotAct
	TestFrozenProxyFencesOnResume
	TestStoreOutageInterruptsNoClient
	TestWipedStore
	TestStandbysGetTablespacesOfTheirOwn
	TestStandbyReplacesAMasterWhoseWALWasReset
	TestElectionBy017LosesNothingAndNeedsNoResync
	TestImpostorsGetNoPassword
	TestChartScriptsGiveAnImpostorNoPassword
	TestEtcdConformance
)

# The scenarios that depend most on the store. They are repeated with each backend.
store_scenarios=(
	TestFailover
	TestPartition
	TestOldMasterReturns
	TestSynchronousFailoversLoseNothing
	TestFastFailoverOfLostMachine
	TestSentinelLeaderFailover
	TestFormerLeaderDoesNotAct
	TestProxyListensOnceStoreIsReachable
	TestProxySurvivesStoreOutage
	TestProxyListensWithoutStoreIfConfigured
	TestProxySurvivesTwoStoreOutagesInARow
	TestProxySurvivesFrozenStore
	TestProxyListensWithoutMaster
	TestFrozenProxyFencesOnResume
	TestFailoverWaitsForFrozenProxy
	TestStoreOutageInterruptsNoClient
	TestIdleClusterIsQuiet
)

# The scenarios that reach code for some versions of PostgreSQL, although they don't ask for the version themselves. If
# you add such code, add its scenario. select_version_tests finds the others.
version_scenarios=(
	# The proof of a list of synchronous standbys relies on wait events.
	TestStandbyIsNotInSyncWhileTheCheckpointerIsSuspended
	# The catalogs of collations changed in 15, 16 and 17.
	TestUnsoundStandbyIsAvoided
	# Backups omit the content of pg_serial.
	TestBackupStartsWithoutStolon
	# COPY leaves unused pages since 16.
	TestRewindKeepsNoFileOfACrashedCluster
	# The commit guard uses the server's symbols.
	TestCancelledCommitKeepsWaiting
	TestCommitGuardLeavesOtherWorkCancellable
	TestRetryOfATerminatedCommitWaitsForTheStandby
	TestNumberOfASequenceWaitsForTheStandby
	TestUnusualSessionsWaitForTheReadLeaseUntilItIsTurnedOff
	TestReadsWaitForTheStandbyOnlyWithDirectClients
	TestLockWaitAfterACommitOfTheSameQueryIsCancellable
	TestCommitsContinueWithoutAStandbyWhileTheCheckpointerIsBusy
	TestSubscriptionWithABacklogReadsTheConfiguration
	TestSubscriptionWithItsDefaultsLosesNoRowInAFailover
	TestRestartedSubscriptionConfirmsNothingThatTheStandbyLacks
	TestOrphanedSubscriptionWorkerConfirmsNoBacklog
	# The keeper reads what pg_resetwal writes, and relies on pg_rewind to skip its markers.
	TestOperatorChoosesIfTheMasterHasRunSinceAReset
	TestRewindSparesATablespaceOfTheNewMaster
	# restore_command needs a restart in 13.
	TestRunningStandbyGetsARestoreCommand
	TestRestoredSegmentReplacesNoReceivedWAL
	# 13 recycles segments without a WAL receiver.
	TestRestartpointDoesNotInterruptThePromotionFromAnArchive
	# The default of password_encryption changed in 14, and so did the limit of transaction IDs.
	TestPasswordsAreChangedWhileRunning
	TestKeeperNoticesWraparound
	# The flags of a WAL record changed in 15.
	TestFailoverWhileACatalogIsLocked
	# libpq has require_auth since 16.
	TestChartScriptsGiveAnImpostorNoPassword
	# Slots are synchronized since 17.
	TestLogicalSlotsSurviveAFailover
	TestFormerMasterDropsItsSlots
	TestLostLogicalSlotStopsItsConsumer
	TestConsumersNeverSkipRowsByDefault
	TestSlotSynchronizationFollowsTheSlots
	# initdb turns data checksums on since 18.
	TestMasterIsRewoundOnlyIfItsHintsBeganBeforeTheFork
	# Parameters that need a restart, and what stolon reads from pg_control and the WAL.
	TestAutomaticRestart
	TestMasterThatCrashesBeforeItsFirstCheckpointIsRewound
	TestRestoreToPointInTime
)

# select_tests sets pattern to a -run pattern for the named integration tests. It fails for a name
# that doesn't exist, which "go test" would ignore.
select_tests() {
	local name IFS='|'
	for name in "$@"; do
		grep -q "^func $name(" tests/integration/*_test.go || die "tests/integration has no $name; correct the list in tests/ci/scenarios.sh"
	done
	pattern="^($*)\$"
}

# select_version_tests sets pattern to the scenarios that depend on the version of PostgreSQL: the core scenarios,
# version_scenarios, those of the topic "postgres", and those that ask the harness for the version.
select_version_tests() {
	local found
	found=$(awk '
		/^func / { name = $2; sub(/[(].*/, "", name) }
		name ~ /^Test/ && (FILENAME ~ /\/postgres_/ || /harness\.MajorVersion\(/) && !seen[name]++ { print name }
		/^}/ { name = "" }
	' tests/{integration,hostfaults,drivers}/*_test.go | paste -sd '|')
	select_tests "${core_scenarios[@]}" "${version_scenarios[@]}"
	pattern+="|^($found)\$"
}
