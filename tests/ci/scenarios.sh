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
)

# The scenarios that CI adds to those: each shows a safety rule against behavior of PostgreSQL or of
# the store that the simulator only models.
safety_scenarios=(
	TestTimelineFork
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

# The scenarios that depend most on the version of PostgreSQL.
version_scenarios=(
	TestInitWithOneKeeper
	TestFailover
	TestOldMasterReturns
	TestAutomaticRestart
	TestLogicalSlotsSurviveAFailover
	TestCheckup
	TestTextsOfPostgreSQL
	TestKeeperNoticesWraparound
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
