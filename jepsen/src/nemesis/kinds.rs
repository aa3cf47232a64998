//! The kinds of faults, and what each needs.

use crate::cluster::{Cluster, ClusterPlan, Isolation};
use crate::disk::DiskKind;
use crate::net::Cutter;
use crate::tool;

macro_rules! faults {
    ($( $name:ident $label:literal $family:ident $description:literal; )*) => {
        /// A kind of fault.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub(crate) enum Fault {
            $($name,)*
        }

        impl Fault {
            /// Every kind.
            pub(crate) const ALL: &'static [Fault] = &[$(Fault::$name,)*];

            /// Returns the name used on the command line and in histories.
            pub(crate) const fn name(self) -> &'static str {
                match self { $(Fault::$name => $label,)* }
            }

            /// Returns a one-line description.
            pub(crate) const fn description(self) -> &'static str {
                match self { $(Fault::$name => $description,)* }
            }

            /// Returns the fault's family.
            pub(crate) const fn family(self) -> Family {
                match self { $(Fault::$name => Family::$family,)* }
            }
        }
    };
}

/// The target of a fault. Faults of different families can overlap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Family {
    Network,
    Process,
    Clock,
    Disk,
    /// Data at rest.
    Corruption,
    /// Cluster membership.
    Members,
    /// The nodes' capacity for calls.
    Load,
}

faults! {
    PartFollower "part-follower" Network "a follower is isolated";
    PartLeader "part-leader" Network "the leader is isolated, alone or with a minority";
    Split "split" Network "the cluster is split at random";
    OneWayOut "one-way-out" Network "the leader's outgoing packets are dropped";
    OneWayIn "one-way-in" Network "the leader's incoming packets are dropped";
    Bridge "bridge" Network "two halves that only one node connects";
    Ring "ring" Network "each node reaches only its neighbours (5 nodes)";
    Flapping "flapping" Network "the leader is cut off and back several times a second";
    Loss "loss" Network "15 to 40 % of the packets between nodes are dropped";
    PartShard "part-shard" Network "one shard loses its majority, and no other does (in a shop)";
    KillOne "kill-one" Process "kill -9 of any node";
    KillLeader "kill-leader" Process "kill -9 of the leader";
    KillAll "kill-all" Process "kill -9 of all nodes at once";
    Pause "pause" Process "a node is paused with SIGSTOP";
    PauseLeader "pause-leader" Process "the leader is paused with SIGSTOP";
    Stutter "stutter" Process "the leader is paused and resumed several times a second";
    Transfer "transfer" Process "the leader gets SIGTERM, hands over and restarts";
    RollingRestart "rolling-restart" Process "each node in turn is stopped and started";
    ClockJump "clock-jump" Clock "a node's wall clock jumps, by seconds to an hour";
    ClockJumpLeader "clock-jump-leader" Clock "the leader's wall clock jumps";
    ClockDrift "clock-drift" Clock "a node's wall clock runs at another speed";
    SlowDisk "slow-disk" Disk "every sync of a node takes 30 to 120 ms longer";
    SlowDiskLeader "slow-disk-leader" Disk "the leader's syncs take 30 to 120 ms longer";
    SyncError "sync-error" Disk "syncs of a node fail (EIO)";
    WriteError "write-error" Disk "writes of a node fail (EIO)";
    DiskFull "disk-full" Disk "a node's disk is full";
    DiskFullLong "disk-full-long" Disk "a majority's disks fill for 30 to 60 s mid-election";
    PowerCut "power-cut" Disk "a node loses power and its unsynced writes";
    PowerCutAll "power-cut-all" Disk "all nodes lose power at once";
    FlipPages "flip-pages" Corruption "bits of a stopped node's pages are flipped";
    FlipLog "flip-log" Corruption "a bit of a stopped node's log is flipped: it must not vote";
    CutLog "cut-log" Corruption "a stopped node's log is cut short: it must not vote";
    Wipe "wipe" Corruption "a stopped node's directory is empty: it must stay out";
    OldCopy "old-copy" Corruption "a node is put back to a copy from a stop: it must stay out";
    OldCopyRunning "old-copy-running" Corruption "the same, with a copy of the running node";
    Drain "drain" Members "a node, usually the leader, is drained and undrained";
    Demote "demote" Members "a voter becomes a learner, and gets its vote back";
    Resize "resize" Members "the cluster grows by one or two nodes, then random nodes leave";
    RemoveLeader "remove-leader" Members "a new node joins and the leader is removed";
    Replace "replace" Members "a node's log is gone: it is refused, and replaced by a fresh one";
    HandOver "hand-over" Members "every shard's leadership is handed to another node";
    Delay "delay" Network "the leader's links have 10 to 140 ms of delay and jitter";
    Reorder "reorder" Network "packets overtake each other on the leader's links";
    DelaySpike "delay-spike" Network "the leader's packets reach one node a second late";
    SlowHandOver "slow-hand-over" Network "the leader hands over and hears of its successor late";
    PartLong "part-long" Network "the leader is isolated for 10 to 60 s";
    PauseLong "pause-long" Process "the leader is paused for 10 to 60 s";
    KillLong "kill-long" Process "the leader is killed and stays down for 10 to 60 s";
    DiskHungLong "disk-hung-long" Disk "the syncs of a node hang for 10 to 60 s";
    RoundTrip55 "round-trip-55" Network "the leader's round trips take 55 ms in a quiet shop";
    RoundTrip200 "round-trip-200" Network "the leader's round trips take 200 ms in a quiet shop";
    RoundTrip600 "round-trip-600" Network "the leader's round trips take 600 ms in a quiet shop";
    LargePackets "large-packets" Network "the leader's link drops packets above 1,400 bytes";
    Firewall "firewall" Network "no connection reaches the leader's peer port";
    OneFollower "one-follower" Network "one node is down, and the leader reaches one (5 nodes)";
    SlowCatchUp "slow-catch-up" Network "a voter catches up over a link of 2 Mbit/s";
    Standstill "standstill" Process "the leader is paused for 450 of every 500 ms";
    NewAddress "new-address" Process "a node is down, and another returns at a new peer address";
    SlowSuccessor "slow-successor" Disk "a follower syncs in 300 ms, and the leader is killed";
    SlowDisks "slow-disks" Disk "every node syncs in 250 ms";
    Sleeper "sleeper" Members "a voter sleeps through a replacement, then needs the new node";
    LossyFollower "lossy-follower" Network "a follower loses 20 % of its packets: leaders stay";
    EqualQuota "equal-quota" Process "every node runs for a third of each 100 ms: leaders stay";
    SilentDns "silent-dns" Network "the name server is silent: leaders stay";
    SilentDnsKill "silent-dns-kill" Network "the name server is silent, and the leader is killed";
    OtherTimers "other-timers" Network "one node has other timers, and the leader is isolated";
    OtherLimits "other-limits" Process "a needed voter catches up across other peer limits";
    Crowd "crowd" Load "one or all nodes get more placements than they can serve";
    Upgrade "upgrade" Process "one node restarts with the next --binary";
    Downgrade "downgrade" Process "one node restarts with the previous --binary";
}

impl Fault {
    /// Returns why this cluster does not support the fault, or `None` if it does.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most kinds lack nothing")]
    pub(crate) fn lacks(self, cluster: &Cluster) -> Option<String> {
        let no = |why: &str| Some(why.to_owned());
        if let Some(why) = self.misfit(&cluster.plan) {
            return no(why);
        }
        let images = cluster.nodes.values().all(|node| node.disk.medium == DiskKind::Image);
        let plain = cluster.nodes.values().any(|node| node.disk.medium == DiskKind::Plain);
        match self {
            Fault::Loss
            | Fault::PartShard
            | Fault::LargePackets
            | Fault::Firewall
            | Fault::LossyFollower
                if cluster.net.as_ref().is_some_and(|n| n.cutter != Cutter::Nft) =>
            {
                no("needs nft, which is missing")
            }
            Fault::PowerCut | Fault::PowerCutAll if !images => {
                no("needs loop-mounted images, which cannot be made here")
            }
            Fault::DiskFull | Fault::DiskFullLong if plain => no("needs a disk of the node's own"),
            _ if self.is_traced() && !tool::is_installed("strace") => {
                no("needs strace, which is missing")
            }
            Fault::ClockJump | Fault::ClockJumpLeader | Fault::ClockDrift
                if !cluster.has_clocks() =>
            {
                no("needs libfaketime, which is missing")
            }
            _ if self.family() == Family::Network
                && cluster.plan.isolation == Isolation::Loopback =>
            {
                no("needs network namespaces, which cannot be made here")
            }
            Fault::SilentDns | Fault::SilentDnsKill if cluster.names.is_none() => {
                no("needs a hosts file and a resolv.conf of its own, which cannot be mounted here")
            }
            _ if self.is_slow_network() && !tool::is_installed("iptables") => {
                no("needs iptables, which is missing")
            }
            Fault::SlowCatchUp if !tool::is_installed("tc") => no("needs tc, which is missing"),
            _ if self.changes_build() && cluster.plan.binaries.len() < 2 => {
                no("needs a second --binary")
            }
            _ => None,
        }
    }

    /// Returns why the fault makes no sense in such a cluster, on any machine.
    pub(crate) fn misfit(self, plan: &ClusterPlan) -> Option<&'static str> {
        if self == Fault::PartShard && !(plan.is_shop && plan.shards > 1) {
            return Some("needs a shop and several shards");
        }
        (matches!(self, Fault::Ring | Fault::OneFollower) && plan.nodes < 5)
            .then_some("needs 5 nodes")
    }

    /// Returns the tool that the fault needs, if it can be installed and still be unable to work.
    pub(crate) fn tool(self) -> Option<&'static str> {
        let tools = [
            (self.is_traced(), "strace"),
            (self.is_slow_network(), "NFQUEUE"),
            (self.family() == Family::Clock, "libfaketime"),
            (matches!(self, Fault::PowerCut | Fault::PowerCutAll), "loop devices"),
            (self == Fault::Loss, "nft"),
        ];
        tools.into_iter().find_map(|(is_needed, tool)| is_needed.then_some(tool))
    }

    fn is_traced(self) -> bool {
        matches!(
            self,
            Fault::SlowDisk
                | Fault::SlowDiskLeader
                | Fault::SyncError
                | Fault::WriteError
                | Fault::DiskHungLong
                | Fault::SlowSuccessor
                | Fault::SlowDisks
        )
    }

    /// Returns whether the fault lasts 10 s or more.
    pub(crate) fn is_long(self) -> bool {
        matches!(
            self,
            Fault::PartLong
                | Fault::PauseLong
                | Fault::KillLong
                | Fault::DiskHungLong
                | Fault::DiskFullLong
        )
    }

    /// Returns whether the fault lasts until its healthy majority sells steadily.
    pub(crate) fn is_gray(self) -> bool {
        self.is_quiet()
            || matches!(self, Fault::Firewall | Fault::OneFollower | Fault::Standstill)
            || matches!(self, Fault::NewAddress | Fault::Sleeper)
            || matches!(self, Fault::SilentDnsKill | Fault::OtherTimers)
            || self.keeps_leaders()
    }

    /// Returns whether no other leader would serve better, so that the leaders must stay.
    pub(crate) fn keeps_leaders(self) -> bool {
        matches!(self, Fault::LossyFollower | Fault::EqualQuota | Fault::SilentDns)
    }

    /// Returns whether the fault's first node loses writes that it has acknowledged.
    pub(crate) fn puts_back_a_copy(self) -> bool {
        matches!(self, Fault::OldCopy | Fault::OldCopyRunning)
    }

    /// Returns whether the workloads pause meanwhile. Steady writes would replace the heartbeats
    /// that a slow link loses, and on slow disks most of them would miss their deadline.
    pub(crate) fn is_quiet(self) -> bool {
        self.delays_round_trips()
            || matches!(self, Fault::LargePackets | Fault::SlowCatchUp | Fault::OtherLimits)
            || matches!(self, Fault::SlowSuccessor | Fault::SlowDisks)
    }

    fn delays_round_trips(self) -> bool {
        matches!(self, Fault::RoundTrip55 | Fault::RoundTrip200 | Fault::RoundTrip600)
    }

    pub(crate) fn is_slow_network(self) -> bool {
        matches!(self, Fault::Delay | Fault::Reorder | Fault::DelaySpike | Fault::SlowHandOver)
            || self.delays_round_trips()
    }

    pub(crate) fn changes_build(self) -> bool {
        matches!(self, Fault::Upgrade | Fault::Downgrade)
    }

    /// Returns whether a leader may be replaced before its own lease ends, as by a handover.
    pub(crate) fn hands_over(self) -> bool {
        matches!(
            self,
            Fault::HandOver
                | Fault::SlowHandOver
                | Fault::Transfer
                | Fault::Drain
                | Fault::RollingRestart
                | Fault::OtherTimers
        )
    }

    /// Returns whether an affected node may exit, because its disk fails, hangs or is damaged.
    pub(crate) fn may_end_nodes(self) -> bool {
        matches!(self.family(), Family::Disk | Family::Corruption)
            && self != Fault::DiskFullLong
            && !self.is_gray()
    }

    /// Returns whether the two faults may overlap.
    pub(crate) fn goes_with(self, other: Fault) -> bool {
        let alone = |fault: Fault| {
            let with_others = [Fault::Drain, Fault::Resize, Fault::HandOver].contains(&fault);
            fault.family() == Family::Corruption
                || (fault.family() == Family::Members && !with_others)
                || matches!(fault, Fault::PowerCut | Fault::PowerCutAll | Fault::KillAll)
                || matches!(fault, Fault::RollingRestart | Fault::SlowHandOver | Fault::PartShard)
                || fault.is_long()
                || fault.is_gray()
        };
        // A tracer and a signal on one process would wait for each other.
        let entangled =
            |a: Fault, b: Fault| a.family() == Family::Disk && b.family() == Family::Process;
        // The healing of a membership fault has time limits, which a crowd's backlog could break.
        let competes =
            |a: Fault, b: Fault| a.family() == Family::Load && b.family() == Family::Members;
        self.family() != other.family()
            && !alone(self)
            && !alone(other)
            && !entangled(self, other)
            && !entangled(other, self)
            && !competes(self, other)
            && !competes(other, self)
    }

    /// Finds a kind.
    pub(crate) fn named(name: &str) -> Option<Fault> {
        Fault::ALL.iter().copied().find(|fault| fault.name() == name)
    }
}
